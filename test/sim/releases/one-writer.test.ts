/** Updates of a database whose old task has not heard its stop when the managers go away. */
import { describe, expect, test } from 'vitest';
import { sleep } from '../../../src/lib/clock.ts';
import type { Task } from '../../../src/model/objects.ts';
import { TaskState } from '../../../src/model/task-state.ts';
import type { AgentHost } from '../agent-host.ts';
import { describeServer, Rig } from './rig.ts';

/** Longer than the stop deadline, which is 71 s by default. */
const outageMs = 90_000;
const volume = '--mount type=volume,source=data,target=/data --constraint node.hostname==a1';

/** Makes the host's containers use 8 of their 10 seconds to stop. */
function slowDownStops({ world }: Rig, { executor }: AgentHost): void {
  const createController = executor.controller.bind(executor);
  executor.controller = (task, dependencies) => {
    const controller = createController(task, dependencies);
    const shutdown = async () => {
      if (executor.isRunning(task.id)) await sleep(world.clock, 8_000);
      await controller.shutdown();
    };
    return { ...controller, shutdown };
  };
}

/**
 * Runs `pg:1` on a network, so that the leader delays its stop. `starts` lists, for each later
 * start of the database, the images of all its containers that then run.
 */
async function openDatabase(flags: string, managers = 1): Promise<{ rig: Rig; starts: (readonly string[])[] }> {
  const rig = await Rig.open({ other: describeServer('other:1') }, 0, managers);
  for (const host of rig.world.agents) slowDownStops(rig, host);
  await rig.run('network create -d overlay back');
  await rig.run(`service create --no-resolve-image --name shop_db --network back ${flags} pg:1`);
  const starts: (readonly string[])[] = [];
  const noteStart = (key: string) => {
    if (key === 'db') starts.push(rig.listRunning('db'));
  };
  rig.observer = { noteStart, noteCompletion: () => {} };
  return { rig, starts };
}

/** Begins an update to `pg:2`, and returns once a task is as described. */
async function updateUntil(rig: Rig, matches: (task: Task) => boolean): Promise<void> {
  await rig.update('db', '-d --image pg:2');
  const hasMatch = () => [...rig.store.view.tasksOfService(rig.getService('db').id)].some(matches);
  await rig.world.until(() => (hasMatch() ? undefined : 'no task has come that far'), 30_000);
}

function isAskedToStop({ desired }: Task): boolean {
  return desired === TaskState.shutdown;
}

/** Begins a fault, and returns the function that heals it. */
type Fault = (rig: Rig) => () => void;

const crashManager: Fault = ({ world }) => {
  world.managers[0].crash();
  return () => world.run(world.managers[0].start());
};

const freezeManager: Fault = ({ world }) => {
  world.managers[0].clock.freeze();
  return () => world.managers[0].clock.thaw();
};

const cutManagers: Fault = ({ world }) => {
  for (const { name } of world.managers) world.network.cut(name);
  return () => world.network.healAll();
};

const cutNode: Fault = ({ world }) => {
  world.network.cut('a1');
  return () => world.network.healAll();
};

/** Ends 30 s after the fault, long before a stop deadline that counts from then. */
async function sufferOutage(rig: Rig, fault: Fault): Promise<void> {
  const heal = fault(rig);
  await rig.world.pass(outageMs);
  heal();
  await rig.world.pass(30_000);
}

describe('under stop-first, the new task starts only when the old one has ended, and without further wait', () => {
  test.each([
    ['the only manager is down', volume, 1, crashManager],
    ['the only manager is down, and there is no volume', '--update-order stop-first', 1, crashManager],
    ['the only manager is frozen', volume, 1, freezeManager],
    ['three managers have no quorum', volume, 3, cutManagers],
    ['the node with the volume is cut off', volume, 1, cutNode],
  ])('if for 90 s %s', async (_, flags, managers, fault) => {
    const { rig, starts } = await openDatabase(flags, managers);
    await updateUntil(rig, isAskedToStop);
    await sufferOutage(rig, fault);
    expect([starts, rig.listRunning('db')]).toEqual([[['pg:2']], ['pg:2']]);
  });

  test('if the only manager needs 90 s to write the stop to its disk', async () => {
    const { rig, starts } = await openDatabase(volume);
    const { world, store } = rig;
    let heal: (() => void) | undefined;
    // The next write is the stop.
    store.subscribe(({ events }) => {
      if (events.some(({ table, after }) => table === 'task' && after?.status.state === TaskState.ready))
        heal ??= world.managers[0].disk.hang();
    });
    await updateUntil(rig, () => heal !== undefined);
    await sufferOutage(rig, () => heal);
    expect([starts, rig.listRunning('db')]).toEqual([[['pg:2']], ['pg:2']]);
  });
});

test('under start-first, a new leader starts the new task beside the old one', async () => {
  const { rig, starts } = await openDatabase('--update-order start-first');
  await updateUntil(rig, ({ specVersion }) => specVersion === 2);
  await sufferOutage(rig, crashManager);
  expect([starts, rig.listRunning('db')]).toEqual([[['pg:1', 'pg:2']], ['pg:2']]);
});

test('a new leader does not wait for the stop of a task whose node is down', async () => {
  const { rig } = await openDatabase('--update-order stop-first');
  await updateUntil(rig, isAskedToStop);
  const { nodeId } = [...rig.store.view.tasksOfService(rig.getService('db').id)].find(isAskedToStop);
  rig.world.agents.find(({ name }) => name === nodeId).powerOff();
  await sufferOutage(rig, crashManager);
  expect(rig.listRunning('db')).toEqual(['pg:2']);
});
