import { expect, test } from 'vitest';
import { TaskState } from '../../../model/task-state.ts';
import { nginx, obedient, worldOf } from '../testing/world.ts';
import { decideScaling, loadOf } from './decide.ts';

const range = { min: 2, max: 10, cpu: 70 };
const four = { spec: { Mode: { Replicated: { Replicas: 4 } } } };
const all = (percent: number) => Array(4).fill(percent);
const decide = (percents, { service = four, unplaced = 0, ...rest } = {}) =>
  decideScaling(service, { range, load: { percents, unplaced }, at: 0, last: { needs: [] }, ...rest });

test.each([
  [all(105), 6],
  [all(77), 4],
  [all(78), 5],
  [all(52), 3],
  [all(900), 10],
  [all(0), 2],
  [[0, 0, 0], 4],
  [[], 4],
  [[140, 140], 4],
  [[200, 200], 6],
])('four replicas at %j become %i', (percents, replicas) => {
  expect(decide(percents).replicas).toBe(replicas);
});

test.each(['updating', 'rollback_started'])('nothing changes while an update is %s', (state) => {
  const service = { ...four, updateStatus: { state } };
  expect([0, 900].map((percent) => decide(all(percent), { service }).replicas)).toEqual([4, 4]);
});

test('a step down waits five minutes, also under a new leader, and goes to their highest need', () => {
  let last = decide(all(0), { last: undefined });
  expect(last.reason).toBe('CPU at 0% in 4 of 4 tasks, target 70%; min is 2; down to 2 after five calm minutes');
  last = decide(all(50), { last, at: 299_000 });
  expect([last.replicas, decide(all(0), { last, at: 301_000 }).replicas]).toEqual([4, 3]);
});

test('new tasks are not measured, and replicas without room do not prevent a step down', async () => {
  const world = await worldOf(2);
  await world.service('web', 4, nginx({ Resources: { Reservations: { NanoCPUs: 4e9 } } }));
  const load = () => loadOf(world.get('web'), world.store.view, { now: world.clock.now(), cpusOf: () => 1 });
  expect(load()).toEqual({ percents: [], unplaced: 2 });
  await world.advance(30_000);
  expect(decide(load().percents, load()).replicas).toBe(2);
  await world.node('n1', { state: 'down' });
  expect(decide(load().percents, load()).replicas).toBe(4);
});

const scaled = { Labels: { 'tscluster.autoscale': 'max=3,cpu=50' } };
const reserving = (image: string) => nginx({ Resources: { Reservations: { NanoCPUs: 1e6 } } }, image);

test.each([
  [0.012, [1200]],
  [0, []],
])('a slot whose tasks keep failing before they are warm, at %d cores, counts as %j', async (cpus, percents) => {
  const world = await worldOf(1);
  await world.spec('web', { ...scaled, TaskTemplate: reserving('x:1') });
  const load = () => loadOf(world.get('web'), world.store.view, { now: world.clock.time, cpusOf: () => cpus });
  for (let crash = 0; crash < 3; crash++) {
    expect(load().percents).toEqual([]);
    await world.report(world.running('web')[0].id, TaskState.failed);
    await world.advance(28_000);
  }
  expect(load().percents).toEqual(percents);
});

test('during a pause it steps up with the spec that runs, and never down', async () => {
  const service = { ...four, updateStatus: { state: 'paused' } };
  expect([0, 900].map((percent) => decide(all(percent), { service }).replicas)).toEqual([4, 10]);
  const world = await worldOf(1);
  await world.spec('web', { ...scaled, TaskTemplate: reserving('x:1') });
  world.agent = (task) => (task.spec.ContainerSpec.Image === 'x:2' ? TaskState.rejected : obedient(task));
  await world.spec('web', { TaskTemplate: reserving('x:2') });
  await world.spec('web', { Mode: { Replicated: { Replicas: 3 } } });
  expect(world.running('web').map(({ spec }) => spec.ContainerSpec.Image)).toEqual(['x:1', 'x:1', 'x:1']);
});
