/**
 * Faults of the managers' disks, with their own invariants. The general ones do the rest: a manager
 * that lost data must end with the same state as the others, and no acknowledged write may go.
 */
import { EntryKind, type OpenedLog } from 'raft-ts';
import { createWalLogStore, LogCorrupt, MemoryFileSystem } from 'raft-ts/wal';
import { between, type Random } from '../../src/lib/random.ts';
import type { ManagerHost } from './manager-host.ts';
import type { World } from './world.ts';

type Fault = () => () => void;

const checkMs = 100;
/** Three seconds until a write counts as hanging, and an election or two over a slow network. */
const handOverLimitMs = 8_000;
const namingLimitMs = 4_000;

export function diskFault(world: World, random: Random, host: ManagerHost): readonly [string, Fault] {
  const hung = world.leader() ?? host;
  switch (between(random, 0, 5)) {
    case 0:
      return [`hanging disk of ${host.name}`, () => hang(world, [host])];
    case 1:
      return [`hanging disk of ${hung.name}`, () => hang(world, [hung])];
    case 2:
      return ['hanging disks of m1 to m3', () => hang(world, world.managers)];
    case 3:
      return [`shortened log of ${host.name}`, () => shorten(world, host, random)];
    default:
      return [`rollback of ${host.name}`, () => rollBack(world, host, between(random, 500, 3_000))];
  }
}

/** Calls `check` until it returns true or the returned function is called. */
function repeat(world: World, check: () => boolean): () => void {
  const later = () => world.clock.timer(checkMs, () => void (check() || (cancel = later())));
  let cancel = later();
  return () => cancel();
}

export function hang(world: World, hosts: readonly ManagerHost[]): () => void {
  const undo = hosts.flatMap((host) => [repeat(world, hangChecker(world, host)), host.disk.hang()]);
  return () => undo.forEach((each) => each());
}

/** While its write hangs, a manager says so, wins no election, and hands over to sound ones. */
function hangChecker(world: World, host: ManagerHost): () => boolean {
  const { clock, network, managers } = world;
  const others = managers.filter((other) => other !== host);
  const since = { awake: clock.monotonic(), othersSound: clock.monotonic() };
  let termAtHang: number | undefined;
  return () => {
    const now = clock.monotonic();
    const { process, disk } = host;
    const isSound = (other: ManagerHost) =>
      other.clock?.frozen === false &&
      !other.disk.hangs &&
      !other.disk.slow &&
      other.process?.raft.health.problem() === '' &&
      process?.raft.status().conf.voters.includes(other.raftId ?? 0) === true &&
      managers.every((one) => network.reaches(one.name, other.name) && network.delay(one.name, other.name) <= 80);
    if (process?.clock.frozen !== false) since.awake = now;
    if (since.awake === now || !others.every(isSound)) since.othersSound = now;
    if (process === undefined || disk.heldSince.length === 0) {
      termAtHang = undefined;
      return false;
    }
    const waits = (from: number, ms: number) => disk.heldSince.some((at) => at > from && now - at > ms);
    const { term } = process.raft.status();
    termAtHang ??= term;
    if (process.raft.isLeader() && term > termAtHang) world.fail(`${host.name} was elected while its disk hangs`);
    if (process.raft.isLeader() && waits(since.othersSound, handOverLimitMs))
      world.fail(`${host.name} keeps the lead while its disk hangs`);
    if (waits(since.awake, namingLimitMs) && !/waits for its disk/i.test(process.raft.health.problem()))
      world.fail(`${host.name} does not say that its disk hangs`);
    return false;
  };
}

/** Switches the host off after `delayMs`, and later back on with the disk that it has now. */
export function rollBack(world: World, host: ManagerHost, delayMs: number): () => void {
  // With fewer voters in its old log, it might elect itself.
  if (host.process?.raft.status().conf.voters.length !== world.managers.length) return () => {};
  let putBack: (() => void) | undefined;
  world.run(host.image().then((image) => void (putBack = image)));
  return loseData(world, host, { delayMs, lose: () => putBack?.() });
}

/** Its log is cut and must be refused. The user then moves it aside, as the message says. */
export function shorten(world: World, host: ManagerHost, random: Random): () => void {
  const lose = () => {
    world.run(assertCutIsRefused(world, host.disk.durable, between(random, 0, 999) / 1_000));
    host.loseLog();
  };
  return loseData(world, host, { delayMs: 0, lose });
}

function loseData(world: World, host: ManagerHost, how: { readonly delayMs: number; lose(): void }): () => void {
  let cancel = world.clock.timer(how.delayMs, () => {
    host.crash();
    cancel = repeat(world, () => {
      if (host.alive) return true;
      if (!isDispensable(world, host)) return false;
      world.trace(`${host.name} loses data`);
      how.lose();
      return true;
    });
  });
  return () => {
    cancel();
    world.run(host.start());
  };
}

/** Raft survives the loss of a disk only if the others have all of it, and stay a majority. */
function isDispensable(world: World, host: ManagerHost): boolean {
  const leader = world.leader();
  const raft = leader?.process?.raft;
  if (leader === undefined || raft === undefined) return false;
  const { conf, applied, term } = raft.status();
  const endOf = ({ entries, snapshot }: OpenedLog) => entries.at(-1) ?? snapshot ?? { term: 0, index: 0 };
  const hasAll = (other: ManagerHost) => {
    const end = endOf(other.disk.durable);
    const isVoter = conf.voters.includes(other.raftId ?? 0);
    return isVoter && end.term === term && end.index >= endOf(host.disk.durable).index;
  };
  return (
    host.disk.durable.hardState.term <= term &&
    world.managers.every((other) => other === host || hasAll(other)) &&
    raft.members().some(({ nodeId, reachability }) => nodeId === host.name && reachability === 'unreachable') &&
    !leader.disk.hangs &&
    !leader.disk.durable.entries.some(({ index, kind }) => index > applied && kind === EntryKind.Config)
  );
}

/** Writes `log` into real segments, and keeps only `part` of what the newest one holds. */
async function assertCutIsRefused(world: World, log: OpenedLog, part: number): Promise<void> {
  const { hardState, snapshot, entries } = log;
  const options = { directory: '/log', segmentBytes: 65_536, growBytes: 4_096 };
  const fileSystem = new MemoryFileSystem();
  const wal = createWalLogStore({ ...options, fileSystem });
  await wal.open();
  await wal.append({ hardState, entries: [], sync: true, ...(snapshot && { snapshot }) });
  for (const entry of entries) await wal.append({ entries: [entry], sync: true });
  await wal.close();
  const path = `/log/${(await fileSystem.list('/log')).at(-1)}`;
  const length = Math.floor(part * (fileSystem.peek(path)?.findLastIndex((byte) => byte !== 0) ?? 0));
  await (await fileSystem.open(path, 'write')).truncate(length);
  const opening = createWalLogStore({ ...options, fileSystem }).open();
  if (!((await opening.catch((error: unknown) => error)) instanceof LogCorrupt))
    world.fail(`a log that was cut to ${length} bytes opens`);
}
