/**
 * Invariants of a simulated run, over replicas, acknowledged writes and running containers.
 * Checkers are read-only and do not rely on the code under test.
 */

import { isDeepStrictEqual } from 'node:util';
import type { CommitEvent } from '../../src/manager/store/port.ts';
import { type Node, type StoreObject, type Task, tableNames } from '../../src/model/objects.ts';
import { isTerminal, TaskState } from '../../src/model/task-state.ts';
import type { ChangeEvent, ClusterView } from '../../src/model/view.ts';
import type { GenerationStamp } from '../../src/model/volumes/claim.ts';
import { Addresses } from './addresses.ts';
import { slowMs } from './agent-host.ts';
import { Doubles } from './doubles.ts';
import { Failovers } from './failovers.ts';
import { checkLastServer } from './last-server.ts';
import { OneWriter } from './leases.ts';
import type { ManagerHost } from './manager-host.ts';
import type { ProcessClock } from './process-clock.ts';
import { Releases } from './releases.ts';
import { checkWaitingWrites } from './waiting-writes.ts';
import type { World } from './world.ts';

/**
 * How long two containers of one slot may run at once while everything is well. A returning node
 * needs to find the leader (up to 5 s), the loser its grace to stop (2 s here).
 */
const doubleLimitMs = 15_000;
/**
 * How long a node may be unreachable before the leader must have noticed: it has 6 s to register
 * with a new leader, 3 s between heartbeats, and the status has to be committed over a slow
 * network. A node that shut down gracefully has 30 s.
 */
const awayLimitMs = 12_000;
const goodbyeLimitMs = 35_000;
/** A node that starts the tasks of a lost one has 15 s instead of 3 s. */
const busyLimitMs = 24_000;
/** After a restore, workers have 32 s to find the new manager. */
const recoveryLimitMs = 32_000 + awayLimitMs;
/** The interval in steps between full state comparisons, the most expensive check. */
const replicaCheckEvery = 100;

export class Checkers {
  readonly #world: World;
  readonly #group: number;
  #steps = 0;
  readonly #termLeaders = new Map<number, string>();
  /**
   * What each object looked like at each version; the same on every replica, now and after every
   * restart.
   */
  readonly #objects = new Map<string, string>();
  readonly #doubleSince = new Map<string, number>();
  /** Since when each agent has been unreachable from the same leader. */
  readonly #away = new Map<string, { readonly leader: ProcessClock; readonly since: number }>();
  readonly #addresses: Addresses;
  readonly #doubles: Doubles;
  readonly #releases: Releases;
  readonly #oneWriter: OneWriter;
  readonly failovers: Failovers;
  #newest = 0;
  #newestWork = 0;

  /** Judges the managers of one Raft group. */
  constructor(world: World, group: number) {
    this.#world = world;
    this.#group = group;
    this.#addresses = new Addresses(world);
    this.#doubles = new Doubles(world);
    this.#releases = new Releases(world);
    this.#oneWriter = new OneWriter(world);
    this.failovers = new Failovers(world);
  }

  /** The number of allocated resources. */
  get addressesHeld(): number {
    return this.#addresses.size;
  }

  /** The newest version that was more than garbage collection. */
  get newestWork(): number {
    return this.#newestWork;
  }

  /** A replica applied an entry or restored a snapshot. */
  committed(host: string, commit: CommitEvent, view: ClusterView): void {
    for (const event of commit.events) {
      if (event.after !== undefined) this.#sameEverywhere(host, event.table, event.after);
      if (event.table === 'task' && event.before !== undefined && event.after !== undefined)
        this.#forward(host, event.before, event.after);
    }
    if (commit.version <= this.#newest) return;
    this.#newest = commit.version;
    const isReaping = commit.events.some(({ table, after }) => table === 'task' && after === undefined);
    if (!commit.events.every((event) => (isReaping || event.table !== 'service') && clearsAway(event)))
      this.#newestWork = commit.version;
    this.#noteNewSpecs(commit.events);
    this.#addresses.committed(commit.events);
    this.#doubles.committed(commit.events);
    this.#releases.committed(commit.events, view);
    checkLastServer(this.#world, commit.events, view);
    checkWaitingWrites(this.#world, commit.events, view);
    this.#oneWriter.committed(commit.events);
    this.#world.files.committed(commit.events);
    this.#world.tokens.committed(commit.events);
    this.failovers.committed(commit.events);
    this.#world.stops.committed(commit.events);
    this.#world.dataPaths.committed(commit.events);
    for (const event of commit.events) this.#world.trace(`${host} v${commit.version} ${describe(event)}`);
  }

  /** After every step. */
  step(): void {
    this.#raftIsSafe();
    this.#doubles.step();
    this.#oneWriter.step();
    this.#world.restores.step();
    this.#world.files.step();
    this.#world.folders.step();
    this.#world.tokens.step();
    this.#world.operator?.step();
    this.#world.dataPaths.step();
    this.failovers.step();
    this.#noLongDoubles();
    this.#absenceIsNoticed();
    this.#steps += 1;
    if (this.#steps % replicaCheckEvery !== 0) return;
    this.#replicasAgree();
    this.#jobsAreBounded();
  }

  /** Checks that all replicas are complete and equal. Call once the cluster has settled. */
  final(): void {
    this.#replicasAgree();
    const versions = new Set(this.#managers().map((host) => host.process?.store.view.version));
    if (versions.size !== 1) this.#world.fail(`replicas are at different versions: ${JSON.stringify([...versions])}`);
  }

  #managers(): readonly ManagerHost[] {
    return this.#world.managers.filter(({ group }) => group === this.#group);
  }

  #sameEverywhere(host: string, table: string, object: StoreObject): void {
    const key = `${table} ${object.id}@${object.meta.version}`;
    const text = JSON.stringify(object);
    const known = this.#objects.get(key);
    if (known === undefined) this.#objects.set(key, text);
    else if (known !== text && canonical(JSON.parse(known)) !== canonical(object))
      this.#world.fail(`${host} has another ${key}: ${text} instead of ${known}`);
  }

  #forward(host: string, before: Task, after: Task): void {
    if (after.status.state < before.status.state)
      this.#world.fail(
        `${host}: task ${after.id} went from state ${before.status.state} back to ${after.status.state}`,
      );
    if (after.desired < before.desired)
      this.#world.fail(`${host}: task ${after.id} is desired ${after.desired} after ${before.desired}`);
    if (before.nodeId !== '' && after.nodeId !== before.nodeId)
      this.#world.fail(`${host}: task ${after.id} moved from ${before.nodeId} to ${after.nodeId}`);
  }

  #raftIsSafe(): void {
    for (const { name, process } of this.#managers()) {
      if (process === undefined) continue;
      const broken = process.raft.invariants();
      if (broken.length > 0) this.#world.fail(`${name}: ${broken.join('; ')}`);
      if (!process.raft.isLeader()) continue;
      const { role, term } = process.raft.status();
      if (role !== 'leader') continue;
      const known = this.#termLeaders.get(term);
      if (known !== undefined && known !== name) this.#world.fail(`two leaders in term ${term}: ${known} and ${name}`);
      this.#termLeaders.set(term, name);
    }
  }

  /** Replicas that have applied the same entries hold the same objects. */
  #replicasAgree(): void {
    const seen = new Map<number, { readonly name: string; readonly state: string }>();
    for (const { name, process } of this.#managers()) {
      if (process === undefined) continue;
      const { view } = process.store;
      const state = contents(view);
      const other = seen.get(view.version);
      if (other !== undefined && other.state !== state)
        this.#world.fail(`${other.name} and ${name} differ at version ${view.version}`);
      seen.set(view.version, { name, state });
    }
  }

  /**
   * Under any leader, a job execution stays within its concurrency and reruns no completed slot.
   */
  #jobsAreBounded(): void {
    const view = this.#world.leader()?.process?.store.view;
    for (const service of view?.list('service') ?? []) {
      const job = service.spec.Mode.ReplicatedJob;
      if (view === undefined || job === undefined) continue;
      const own = [...view.tasksOfService(service.id)].filter(
        (task) => task.jobIteration === service.jobStatus?.iteration,
      );
      const done = new Set(own.filter((task) => task.status.state === TaskState.complete).map((task) => task.slot));
      const busy = own.filter((task) => task.desired <= TaskState.complete && !isTerminal(task.status.state));
      const slots = new Set(busy.map((task) => task.slot));
      const limit = job.MaxConcurrent ?? 1;
      if (slots.size > limit) this.#world.fail(`${service.spec.Name} has ${slots.size} busy slots of at most ${limit}`);
      const most = job.TotalCompletions ?? limit;
      if (done.size > most) this.#world.fail(`${service.spec.Name} completed ${done.size} slots of ${most}`);
    }
  }

  /** A stable leader with a quorum must detect unreachable nodes. */
  #absenceIsNoticed(): void {
    const world = this.#world;
    const leader = world.leader();
    const clock = leader?.clock;
    const now = world.clock.monotonic();
    const steady = leader !== undefined && world.managersHealthy;
    for (const agent of world.agents) {
      const away =
        !agent.alive ||
        agent.clock?.frozen === true ||
        (leader !== undefined && !world.network.reaches(agent.name, leader.name));
      const known = this.#away.get(agent.name);
      if (!steady || clock === undefined || !away) this.#away.delete(agent.name);
      else if (known?.leader !== clock) this.#away.set(agent.name, { leader: clock, since: now });
      else {
        const state = leader.process?.store.view.get('node', agent.name)?.status.state ?? 'down';
        const silentLimitMs = this.failovers.isBusy(agent.name, awayLimitMs) ? busyLimitMs : awayLimitMs;
        const limitMs = state === 'disconnected' ? goodbyeLimitMs : silentLimitMs;
        if (state !== 'down' && now - known.since > limitMs && world.msSinceRecovery > recoveryLimitMs)
          world.fail(`${agent.name} is away for ${limitMs} ms and still ${state}`);
      }
    }
  }

  /** A restored leader cannot know yet that the host is gone, and each stop waits for its routes. */
  #awaitsDeadHost(): boolean {
    const world = this.#world;
    if (world.msSinceRecovery > recoveryLimitMs) return false;
    const nodes = [...(world.leader()?.process?.store.view.list('node') ?? [])];
    return nodes.some(({ id, status }) => status.state === 'ready' && !world.agents.some(({ name }) => name === id));
  }

  /** Each new spec begins another handover, so several in a row may keep a slot doubled for longer. */
  #noteNewSpecs(events: readonly ChangeEvent[]): void {
    for (const { table, before, after } of events) {
      if (table !== 'service' || after === undefined || before?.specVersion === after.specVersion) continue;
      for (const slot of this.#doubleSince.keys())
        if (slot.startsWith(`${after.spec.Name}.`)) this.#doubleSince.delete(slot);
    }
  }

  /** A slot may run twice while a node is unreachable, but not for long after the cluster heals. */
  #noLongDoubles(): void {
    const now = this.#world.clock.monotonic();
    if (!this.#world.calm || this.#world.agents.some(({ clock }) => clock?.frozen)) return this.#doubleSince.clear();
    if (this.#awaitsDeadHost()) return this.#doubleSince.clear();
    // A start-first service runs twice for as long as the old container takes to stop.
    const limitMs = doubleLimitMs + (this.#world.slowContainers ? slowMs[1] : 0);
    const running = this.#world.runningSlots();
    for (const [slot, count] of running)
      if (count > 1 && !this.#doubleSince.has(slot)) this.#doubleSince.set(slot, now);
    for (const slot of [...this.#doubleSince.keys()]) if ((running.get(slot) ?? 0) < 2) this.#doubleSince.delete(slot);
    if (this.#doubleSince.size > 0)
      for (const slot of this.#releases.listWaitingSlots()) this.#doubleSince.delete(slot);
    for (const [slot, since] of this.#doubleSince) {
      if (now - since > limitMs)
        this.#world.fail(`slot ${slot} runs more than once for ${limitMs} ms though all is well`);
    }
  }
}

const omitEvidence = ({ meta: _, trial: __, workedVersion: ___, ...rest }) => rest;

/** Ended tasks, replaced secrets and configs, and the addresses of removed services are kept for a minute. */
function clearsAway(event: ChangeEvent): boolean {
  // The reaper marks the older tasks when it deletes one that has run.
  if (event.table === 'task')
    return event.after === undefined || event.after.isSuperseded !== event.before?.isSuperseded;
  // It also keeps what that task has shown about its release.
  if (event.table === 'service' && event.before !== undefined && event.after !== undefined)
    return isDeepStrictEqual(omitEvidence(event.before), omitEvidence(event.after));
  if (event.table === 'revision') return event.before !== undefined && event.after !== undefined;
  if (event.table === 'secret' || event.table === 'config')
    return event.after === undefined && event.before?.replacedAt !== undefined;
  return event.table === 'network' && event.before !== undefined && event.after !== undefined;
}

/**
 * Ids and versions stand for the objects: equal versions of an object were compared when they were
 * committed.
 */
function contents(view: ClusterView): string {
  return tableNames
    .map((table) => [...view.list(table)].map(({ id, meta }) => `${id}@${meta.version}`).join(' '))
    .join('\n');
}

function canonical(value: unknown): string {
  return JSON.stringify(value, (_, inner: unknown) =>
    typeof inner === 'object' && inner !== null && !Array.isArray(inner)
      ? Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)))
      : inner,
  );
}

function describe(event: ChangeEvent): string {
  const action = event.before === undefined ? 'created' : event.after === undefined ? 'removed' : 'changed';
  if (event.table === 'task') {
    const task = event.after ?? event.before;
    if (task === undefined) return '';
    return `task ${task.id.slice(0, 6)} ${task.serviceName}.${task.slot} ${action}: on ${task.nodeId || '-'} state ${task.status.state} desired ${task.desired} ${task.status.message} ${task.status.err}`;
  }
  if (event.table === 'node') {
    const node = event.after ?? event.before;
    return `node ${node?.id} ${action}: ${node?.status.state} ${node?.spec.Availability}${node ? volumesText(node) : ''}`;
  }
  if (event.table === 'service') {
    const service = event.after ?? event.before;
    return `service ${service?.spec.Name} ${action}: spec ${service?.specVersion} replicas ${service?.spec.Mode.Replicated?.Replicas} update ${service?.updateStatus?.state ?? '-'}`;
  }
  if (event.table === 'move' && event.after !== undefined) {
    const { volumes, from, to, phase, error = '' } = event.after;
    return `move of ${volumes.join()} from ${from} to ${to}: ${phase} ${error}`;
  }
  return `${event.table} ${(event.after ?? event.before)?.id.slice(0, 6)} ${action}`;
}

/** Only for the reader of a trace. */
function volumesText({ claims = [], volumes = [], isUnreported }: Node): string {
  const stamped = (name: string, stamp: GenerationStamp | undefined) =>
    `${name}@${Object.values(stamp ?? {}).join(':')}`;
  return [
    isUnreported ? ' unreported' : '',
    ...claims.map(({ volume, stamp, state, slots }) => `${state} ${stamped(volume, stamp)} for ${slots.join()}`),
    ...volumes.map(({ name, stamp, mark }) => `${mark?.state ?? 'has'} ${stamped(name, stamp)}`),
  ].join('; ');
}
