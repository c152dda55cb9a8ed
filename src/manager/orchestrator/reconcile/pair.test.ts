import { expect, test } from 'vitest';
import { TaskState } from '../../../model/task-state.ts';
import { isWanted } from '../../../tasks/task.ts';
import { obedient, worldOf } from '../testing/world.ts';
import { decideHandover } from './handover.ts';
import { assignRoles } from './pair.ts';

const templateOf = (version) => ({ ContainerSpec: { Image: `web:${version}` } });
const service = { specVersion: 3, spec: { Labels: {}, Mode: { Replicated: {} }, TaskTemplate: templateOf(3) } };
const nodeOf = (state) => ({ id: state, spec: { Availability: 'active' }, status: { state } });

function makeTask(id, specVersion, condition) {
  return {
    id,
    specVersion,
    spec: templateOf(specVersion),
    serviceLabels: {},
    nodeId: condition === 'is silent' ? 'down' : 'ready',
    desired: TaskState.running,
    status: { state: condition === 'has crashed' ? TaskState.failed : TaskState.running },
  };
}

test.each([
  ['serves', 'serves', 'new'],
  ['serves', 'is silent', 'new'],
  ['serves', 'has crashed', 'new'],
  ['is silent', 'serves', 'old'],
  ['is silent', 'is silent', 'new'],
  ['is silent', 'has crashed', 'new'],
  ['has crashed', 'serves', 'old'],
  ['has crashed', 'is silent', 'old'],
  ['has crashed', 'has crashed', 'new'],
])('if the old task %s and the new one %s, a later change stops the %s one', (old, fresh, id) => {
  const kept = [makeTask('old', 1, old), { ...makeTask('new', 2, fresh), handover: 'start-first', updateBegunAt: 0 }];
  expect(assignRoles(kept, { service, nodeOf }).obsolete).toMatchObject([{ id }]);
});

test.each([
  ['is silent', { standby: { id: 'spare' }, isHandover: true }],
  ['serves', { fresh: { id: 'spare' }, isHandover: false }],
])('the move of an unhealthy task keeps an earlier one that %s', (condition, roles) => {
  const sick = {
    ...makeTask('sick', 3),
    status: { state: TaskState.running, unhealthy: true },
    leave: { reason: 'drain', since: 0 },
  };
  const move = { handover: 'start-first', moveBegunAt: 0, replaces: 'sick', status: { state: TaskState.starting } };
  const kept = [makeTask('spare', 3, condition), sick, { ...makeTask('new', 3), ...move }];
  expect(assignRoles(kept, { service, nodeOf })).toMatchObject(roles);
});

test.each([
  [1_000, []],
  [3_600_000, [{ taskId: 'new' }]],
])('a drain gives no slot to a paused release on a silent node (after %i ms)', async (now, actions) => {
  const old = { ...makeTask('old', 1), status: { state: TaskState.starting }, leave: { reason: 'drain', since: 0 } };
  const fresh = { ...makeTask('new', 3, 'is silent'), handover: 'start-first', updateBegunAt: 0, replaces: 'old' };
  const context = {
    now,
    view: (await worldOf(1)).store.view,
    service: { ...service, updateStatus: { state: 'paused' } },
    nodeOf: (id) => ({ ...nodeOf(id), spec: { Availability: id === 'ready' ? 'drain' : 'active' } }),
  };
  expect(decideHandover([old, fresh], assignRoles([old, fresh], context), context)).toMatchObject({ actions });
});

test('a rollback that completes while the only node is silent keeps the task that serves there', async () => {
  const world = await worldOf(1);
  const config = { Parallelism: 1, Order: 'start-first' };
  const listImages = () => world.running('web').map(({ spec }) => spec.ContainerSpec.Image);
  for (const version of [1, 2])
    await world.spec('web', { TaskTemplate: templateOf(version), UpdateConfig: config, RollbackConfig: config });
  await world.advance(10_000);
  world.agent = (task) => (task.desired === TaskState.running ? TaskState.starting : obedient(task));
  await world.rollback('web');
  await world.node('n1', { state: 'down' });
  await world.advance(10_000);
  await world.node('n1', { state: 'ready' });
  expect([world.get('web').updateStatus.state, listImages()]).toEqual(['rollback_completed', ['web:2']]);
  world.agent = obedient;
  await world.advance(10_000);
  expect(listImages()).toEqual(['web:1']);
});

test.each([
  ['returns', 'the first change'],
  ['returns', 'part of an update'],
  ['stays away', 'the first change'],
])('a silent node that %s keeps its task until another serves, if its exclusion is %s', async (fate, change) => {
  const world = await worldOf(3);
  const deploy = (excluded) =>
    world.spec('web', {
      Mode: { Replicated: { Replicas: 2 } },
      TaskTemplate: { ...templateOf(1), Placement: { Constraints: excluded.map((id) => `node.id!=${id}`) } },
      UpdateConfig: { Parallelism: 0, Order: 'start-first' },
    });
  await deploy([]);
  const [silent, other] = world.running('web');
  const listWanted = () => world.tasks('web').filter((task) => task.slot === silent.slot && isWanted(task));
  world.agent = (task) =>
    task.slot === silent.slot && task.desired === TaskState.running ? TaskState.starting : obedient(task);
  await world.node(silent.nodeId, { state: 'down' });
  await world.advance(10_000);
  const excluded = change === 'the first change' ? [silent.nodeId] : [silent.nodeId, other.nodeId];
  await deploy(excluded);
  await world.advance(10_000);
  if (fate === 'returns') await world.node(silent.nodeId, { state: 'ready' });
  await world.advance(10_000);
  expect(listWanted()).toMatchObject([{ id: silent.id }, { status: { state: TaskState.starting } }]);

  world.agent = obedient;
  await world.advance(30_000);
  expect(listWanted()).toMatchObject([{ status: { state: TaskState.running } }]);
  expect(excluded).not.toContain(listWanted()[0].nodeId);
});
