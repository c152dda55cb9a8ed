/**
 * A rolling upgrade to a version with a new kind of entry, which only this test knows: the configs
 * whose names begin with `future`.
 */
import { afterEach, expect, test } from 'vitest';
import { messageOf } from '../../../src/lib/errors.ts';
import { between } from '../../../src/lib/random.ts';
import { entryKinds, readableKinds } from '../../../src/model/kinds.ts';
import type { Config } from '../../../src/model/objects.ts';
import { memoryDescription } from '../../../src/worker/executor/memory.ts';
import { createDialer } from '../dialer.ts';
import type { ManagerHost } from '../manager-host.ts';
import { World } from '../world.ts';

const before = readableKinds();
const isFuture = (object: unknown) => (object as Config | undefined)?.spec.Name.startsWith('future') === true;

afterEach(() => void entryKinds.delete('future'));

/** Gives the error's message, or `done`. */
async function outcomeOf(world: World, work: Promise<unknown>): Promise<string> {
  let outcome: string | undefined;
  void work.then(() => 'done', messageOf).then((text) => (outcome = text));
  await world.until(() => (outcome === undefined ? 'no answer' : undefined), 60_000);
  return outcome ?? '';
}

async function leaderOf(world: World) {
  const isCalm = () => world.leader() !== undefined && world.managers.every(({ process }) => process !== undefined);
  await world.until(() => (isCalm() ? undefined : 'no leader'), 60_000);
  await world.pass(2_000);
  const host = world.leader() ?? expect.fail('no leader');
  return { host, ...(host.process ?? expect.fail('no process')) };
}

const peerOf = (world: World, from: ManagerHost, to: ManagerHost) =>
  createDialer(world, from.clock ?? expect.fail(`${from.name} is down`)).dial(to.addr);

/** What the agent of a manager's node does at its start. */
async function report(world: World, host: ManagerHost, reads: readonly string[]): Promise<void> {
  const leader = await leaderOf(world);
  const session = peerOf(world, host, leader.host).openSession();
  const description = { ...memoryDescription, hostname: host.name, reads };
  session.send({ kind: 'hello', description, addr: `10.2.0.${host.name.slice(1)}` });
  const stored = () => leader.store.view.get('node', host.name)?.description?.reads;
  await world.until(() => (stored()?.length === reads.length ? undefined : 'not stored'), 10_000);
  session.close();
}

test.each([1, 2, 3, 4])('no manager gets a kind before all have been upgraded (seed %i)', async (seed) => {
  const world = new World(seed);
  await world.setUp();
  entryKinds.set('future', ({ table, object }) => table === 'config' && isFuture(object));
  const old = new Set(world.managers);
  const write = async () => {
    const { manager } = world.managers[between(world.random, 0, 2)]?.process ?? expect.fail('it is down');
    const spec = { Name: `future${old.size}`, Labels: {}, Data: 'eA==' };
    return outcomeOf(world, manager.backend.call('config.create', { spec }));
  };
  const havingIt = () =>
    world.managers.filter(({ process }) => [...(process?.store.view.list('config') ?? [])].some(isFuture));

  while (old.size > 0) {
    expect(await write()).toContain(`upgrade tscluster on ${[...old].map(({ name }) => name).join(', ')}, or demote`);
    expect(havingIt()).toEqual([]);
    const host = [...old][between(world.random, 0, old.size - 1)] ?? expect.fail('no manager');
    host.crash();
    await world.pass(between(world.random, 0, 8_000));
    world.run(host.start());
    await report(world, host, readableKinds());
    old.delete(host);
  }
  expect(await write()).toBe('done');
  await world.until(() => (havingIt().length === 3 ? undefined : 'not replicated'), 10_000);

  // Every later leader keeps an older manager out, and leaves the group as it is.
  const former = (await leaderOf(world)).host;
  former.crash();
  await world.pass(10_000);
  world.run(former.start());
  const { host, raft } = await leaderOf(world);
  const members = raft.members().map(({ raftId }) => raftId);
  const joiner = world.managers.find((other) => other !== host) ?? expect.fail('no other manager');
  const joined = peerOf(world, joiner, host).joinRaft({ addr: joiner.addr, reads: before });
  expect(await outcomeOf(world, joined)).toContain(`node ${joiner.name} cannot be a manager`);
  expect(raft.members().map(({ raftId }) => raftId)).toEqual(members);
});
