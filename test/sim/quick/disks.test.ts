/** A manager's disk hangs or loses data, in a cluster whose first leader also runs containers. */
import { describe, expect, test } from 'vitest';
import { hang, rollBack, shorten } from '../disk-faults.ts';
import { World } from '../world.ts';

const containersOf = (world: World) => world.agents.map(({ executor }) => executor.running());
const leaderOf = (world: World) => world.leader() ?? expect.fail('nobody leads');
const followerOf = (world: World) => world.managers.find((host) => host !== world.leader()) ?? expect.fail();
const write = (world: World) => world.run(world.client.createNetwork());

describe.each([1, 2, 3])('seed %i', (seed) => {
  const newWorld = () => new World(seed, { hasAgentOnManager: true });

  test('a leader whose disk hangs hands over, and no container moves', async () => {
    const world = newWorld();
    await world.script(async () => {
      const [hung, before] = [leaderOf(world), containersOf(world)];
      const thaw = hang(world, [hung]);
      write(world);
      await world.pass(30_000);
      expect(leaderOf(world)).not.toBe(hung);
      expect(() => hung.process?.manager.backend.assertFresh()).toThrow('waits for its disk');
      expect(containersOf(world)).toEqual(before);
      thaw();
    });
  });

  test('the lead does not move while all disks hang', async () => {
    const world = newWorld();
    await world.script(async () => {
      const term = () => leaderOf(world).process?.raft.status().term;
      const before = term();
      const thaw = hang(world, world.managers);
      write(world);
      await world.pass(20_000);
      thaw();
      await world.pass(5_000);
      expect(term()).toBe(before);
    });
  });

  test.each(['put back', 'cut short'])('a follower whose log was %s joins under a new id', async (kind) => {
    const world = newWorld();
    await world.script(async () => {
      const host = followerOf(world);
      const { raftId = 0 } = host;
      const start = kind === 'put back' ? rollBack(world, host, 2_000) : shorten(world, host, world.random);
      write(world);
      await world.pass(6_000);
      start();
      await world.until(() => ((host.raftId ?? 0) > raftId ? undefined : 'it has its old id'), 20_000);
    });
  });

  test('the agent on a manager pauses, dies and returns with it', async () => {
    const world = newWorld();
    await world.script(async () => {
      const [host = expect.fail()] = world.managers;
      const agent = world.agents.find(({ name }) => name === host.name) ?? expect.fail();
      expect(agent.executor.running()).not.toEqual([]);
      host.clock?.freeze();
      expect(agent.clock?.frozen).toBe(true);
      await world.pass(1_000);
      host.clock?.thaw();
      await world.pass(1_000);
      expect(agent.clock?.frozen).toBe(false);
      host.crash();
      expect(agent.executor.running()).toEqual([]);
      agent.start();
      expect(host.alive).toBe(true);
      agent.crash();
      expect(host.alive).toBe(false);
    });
  });
});
