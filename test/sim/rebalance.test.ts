/** Rebalancing and followers under the faults of the seeds. */
import { expect, test } from 'vitest';
import { isUnderWay } from '../../src/model/cluster/rebalancing.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { planRebalance } from '../../src/scheduler/index.ts';
import { isLiveOn, isRunningOn, isWanted } from '../../src/tasks/task.ts';
import { listSeeds } from '../support/tier.ts';
import { World } from './world.ts';

/** Judges each commit of a manager: no move takes a healthy replica away, and one runs at a time. */
function watch(world: World, store) {
  const { view } = store;
  const runs = (task) => task !== undefined && isRunningOn(task, view.get('node', task.nodeId));
  store.subscribe(({ events }) => {
    for (const { table, before, after } of events) {
      if (table !== 'task' || after?.serviceName !== 'web' || !runs(before) || isWanted(after)) continue;
      const isReplaced = view
        .tasksOfSlot(after.serviceId, after.slot)
        .some((task) => isWanted(task) && task.status.state >= TaskState.running);
      if (!isReplaced) world.fail(`task ${after.id} was stopped, and no other of its slot has come to run`);
    }
    const moving = [...view.list('task')].filter(
      (task) =>
        task.rebalancesTo && isLiveOn(task, view.get('node', task.nodeId)) && runs(view.get('task', task.replaces)),
    );
    if (moving.filter((task) => !runs(task)).length > 1) world.fail(`${moving.length} tasks move at once`);
  });
}

test.each(listSeeds(3, 8))('seed %i: it ends, and takes no replica away', async (seed) => {
  const world = new World(seed);
  const view = () => world.leader()?.process?.store.view ?? expect.fail('nobody leads');
  // A fault may refuse any request.
  const call = (method, request) =>
    void world
      .leader()
      ?.process?.manager.backend.call(method, request)
      .catch(() => {});
  const create = (Name, Replicas, Constraints = []) => {
    const TaskTemplate = { ContainerSpec: { Image: 'registry.example/app:1' }, Placement: { Constraints } };
    const UpdateConfig = { Parallelism: 1, Monitor: 500_000_000 };
    call('service.create', {
      spec: { Name, Labels: {}, Mode: { Replicated: { Replicas } }, TaskTemplate, UpdateConfig },
    });
  };
  const setOthers = async (Availability) => {
    for (const { name: id } of world.agents.slice(1)) {
      const { meta, spec } = view().get('node', id);
      call('node.update', { id, version: meta.version, spec: { ...spec, Availability } });
    }
    await world.pass(2_000);
  };
  const nodesOf = (name) =>
    [...view().list('task')].filter((task) => task.serviceName === name && isWanted(task)).map(({ nodeId }) => nodeId);
  const watched = new Set();
  const keepAsking = async (seconds) => {
    for (let second = 0; second < seconds; second++) {
      for (const { process } of world.managers) {
        if (process !== undefined && !watched.has(process)) watch(world, process.store);
        watched.add(process);
      }
      call('task.rebalance', { services: [], dryRun: false });
      await world.pass(1_000);
    }
  };

  await world.script(async () => {
    await setOthers('pause');
    create('web', 10);
    create('db', 1);
    create('side', 1, ['node.services==db']);
    await world.pass(8_000);
    expect(new Set(nodesOf('web'))).toEqual(new Set(['a1']));
    await setOthers('active');
    world.faults.start();
    await keepAsking(45);
    world.faults.stop();
    world.network.healAll();
    await keepAsking(90);
  });

  expect(isUnderWay(view().cluster()?.rebalancing)).toBe(false);
  expect(planRebalance(view(), { services: [...view().list('service')], now: world.clock.now() }).Moves).toEqual([]);
  expect(nodesOf('web').sort()).toEqual(world.agents.flatMap(({ name }) => [name, name]));
  expect(nodesOf('side')).toEqual(nodesOf('db'));
});
