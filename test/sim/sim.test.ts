import { describe, expect, test } from 'vitest';
import { assert } from '../../src/lib/assert.ts';
import { ClusterError } from '../../src/lib/errors.ts';
import type { TaskRecord } from '../../src/model/networks/network.ts';
import type { Controller, Executor } from '../../src/worker/executor/port.ts';
import type { NetworkStateDriver } from '../../src/worker/network/network-driver.ts';
import { type Sabotage, World } from './world.ts';

describe('a run', () => {
  test('is the same again for the same seed, and another for another', async () => {
    const digests: string[] = [];
    for (const seed of [7, 7, 9]) {
      const world = new World(seed);
      await world.simulate();
      digests.push(world.digest());
    }
    expect(digests[1]).toBe(digests[0]);
    expect(digests[2]).not.toBe(digests[0]);
  });

  test('ends with three managers, though one has lost its log and its promotion', async () => {
    const lines: string[] = [];
    const world = new World(1, { onTrace: (line) => lines.push(line) });
    await world.setUp();
    const [, demoted] = world.managers;
    demoted.crash();
    demoted.loseLog();
    world.run(world.client.desireRole('m2', 'worker'));
    await world.pass(10_000);
    world.run(demoted.start());
    await world.pass(5_000);
    expect(lines.join()).toContain('m2 cannot join yet: node m2 is not a manager of this cluster');
    await world.finish();
    expect(world.leader()?.process?.raft.status().conf.voters).toContain(demoted.raftId);
  });

  test('has leaders that fall, nodes that go down, updates, jobs, and many acknowledged writes', async () => {
    const lines: string[] = [];
    let acknowledged = 0;
    let stops = 0;
    for (const seed of [1, 2, 3]) {
      const world = new World(seed, { onTrace: (line) => lines.push(line) });
      await world.simulate();
      acknowledged += world.client.acknowledged;
      stops += world.stops.checked;
    }
    const count = (pattern: RegExp) => lines.filter((line) => pattern.test(line)).length;
    expect(count(/ leads in term /)).toBeGreaterThan(5);
    expect(count(/node a\d changed: down/)).toBeGreaterThan(5);
    expect(count(/update completed/)).toBeGreaterThan(3);
    expect(count(/changed: on a\d state 576 desired 576/)).toBeGreaterThan(5);
    expect(count(/confirmed task can run on preassigned node/)).toBeGreaterThan(5);
    expect(acknowledged).toBeGreaterThan(60);
    expect(count(/ network .* created/)).toBeGreaterThan(6);
    expect(stops).toBeGreaterThan(30);
  });
});

/** Broken on purpose: within a few seeds a checker must see it. */
async function complaintAbout(sabotage: Sabotage, seeds: readonly number[]): Promise<string> {
  for (const seed of seeds) {
    try {
      await new World(seed, { sabotage }).simulate();
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
  return 'nobody noticed';
}

/** The executor with some steps of its controllers replaced. */
function withController(
  executor: Executor,
  change: (controller: Controller, taskId: string) => Partial<Controller>,
): Executor {
  return {
    describe: () => executor.describe(),
    bootId: async () => (await executor.bootId?.()) ?? '',
    controller: (task, dependencies) => {
      const controller = executor.controller(task, dependencies);
      return { ...controller, ...change(controller, task.id) };
    },
    existing: () => executor.existing(),
    discard: (taskId) => executor.discard(taskId),
    logs: (taskId, query, signal) => executor.logs(taskId, query, signal),
    exec: (taskId, options) => executor.exec(taskId, options),
    processes: (taskId) => executor.processes(taskId),
    usage: (taskId) => executor.usage(taskId),
    connect: (taskId, port) => executor.connect(taskId, port),
  };
}

/** The driver with another `apply`. */
function withApply(driver: NetworkStateDriver, apply: NetworkStateDriver['apply']): NetworkStateDriver {
  return { apply, onProblems: (handle) => driver.onProblems(handle), destroy: () => driver.destroy() };
}

describe('the checkers notice', () => {
  test('containers that are said to be stopped and run on', async () => {
    const executor = (real: Executor) =>
      withController(real, () => ({ shutdown: async () => {}, remove: async () => {} }));
    expect(await complaintAbout({ executor }, [1, 2, 3])).toMatch(
      /before it in its slot|beside the departing writer|which nobody wants|runs more than once|is no task of it/,
    );
  });

  test('agents that never learn of exits', async () => {
    const deaf = (signal: AbortSignal) =>
      new Promise<never>((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
    const executor = (real: Executor) => withController(real, () => ({ wait: deaf }));
    expect(await complaintAbout({ executor }, [1, 2, 3, 4, 5, 6])).toMatch(/(?:runs|completed) \d of \d/);
  });

  test('containers that do not start', async () => {
    const executor = (real: Executor) =>
      withController(real, () => ({ start: () => Promise.reject(new ClusterError('internal', 'no')) }));
    expect(await complaintAbout({ executor }, [1])).toMatch(/runs \d of \d/);
  });

  test('a broken invariant, though the agent catches errors of its containers', async () => {
    const start = async () => assert(false, 'a bug');
    const executor = (real: Executor) => withController(real, () => ({ start }));
    expect(await complaintAbout({ executor }, [1])).toMatch(/InvariantError: a bug/);
  });

  test('any other bug that an agent only logs', async () => {
    const controller = () => {
      throw new TypeError('undefined is no object');
    };
    const executor = (real: Executor) => ({ ...withController(real, () => ({})), controller });
    expect(await complaintAbout({ executor }, [1])).toMatch(/applying assignments .*undefined is no object/);
  });

  test('nodes that acknowledge records that they have not applied', async () => {
    const network = (real: NetworkStateDriver) =>
      withApply(real, async (state) => {
        void real.apply(state).catch(() => {});
        return [];
      });
    expect(await complaintAbout({ network }, [1, 2, 3, 4, 5, 6])).toMatch(/leads clients to it/);
  });

  test('nodes that never take a task out', async () => {
    const kept = new Map<string, Map<string, TaskRecord>>();
    const network = (real: NetworkStateDriver, host: string) =>
      withApply(real, (state) => {
        const stale = [...(kept.get(host) ?? [])].map(([id, one]) => [id, { ...one, active: false }] as const);
        const tasks = new Map([...stale, ...state.tasks]);
        kept.set(host, tasks);
        return real.apply({ ...state, tasks });
      });
    expect(await complaintAbout({ network }, [1, 2, 3])).toMatch(/networks of a\d: tasks has/);
  });

  test('managers that lose what they had synced', async () => {
    expect(await complaintAbout({ emptyDisks: true }, [1, 2, 3, 4, 5, 6])).toMatch(
      /lost|two leaders|another|back|gap|stopped|commit|not after/,
    );
  });
});
