import { expect, test } from 'vitest';
import type { Task } from '../model/objects.ts';
import { TaskState } from '../model/task-state.ts';
import { ClusterIndex } from './cluster-index.ts';
import { confirmGroup, scheduleGroup } from './schedule.ts';
import { node, pendingTask } from './testing/objects.ts';

function indexOf(running: readonly Task[] = [], kind = 'unfit'): ClusterIndex {
  const full = { ...node('full', { labels: { az: '1' } }), networkProblems: [{ kind, message: '' }] };
  return ClusterIndex.of([full, node('sound', { labels: { az: '2' } })], running, 0);
}

function place(tasks: readonly Task[], index = indexOf()): readonly string[] {
  return scheduleGroup(index.infos(), tasks, 0, (id) => index.infoOfTask(id)).placed.map(({ nodeId }) => nodeId);
}

const three = (Placement: object) => ['t1', 't2', 't3'].map((id) => pendingTask(id, 'web', { Placement }));
const Preferences = [{ Spread: { SpreadDescriptor: 'node.labels.az' } }];

test.each([
  [{}, 'sound sound sound'],
  [{ Preferences }, 'sound sound sound'],
  [{ MaxReplicas: 2 }, 'sound sound full'],
  [{ MaxReplicas: 2, Preferences }, 'sound sound full'],
  [{ Constraints: ['node.id==full'] }, 'full full full'],
])('an unfit node gets only what fits nowhere else, with the placement %j', (placement, nodes) => {
  expect(place(three(placement)).join(' ')).toBe(nodes);
});

test('a disk that is only nearly full changes no placement', () => {
  expect(place(three({}), indexOf([], 'disk'))).toContain('full');
});

test.each(['stop-first', 'start-first'])(
  'a %s update prefers the place of the old task to an unfit node',
  (handover) => {
    const [one, two, fresh] = three({ MaxReplicas: 1 });
    const on = (task: Task, nodeId: string) => ({
      ...task,
      nodeId,
      status: { ...task.status, state: TaskState.running },
    });
    const update = [{ ...fresh, handover, replaces: one.id }];
    expect(place(update, indexOf([on(one, 'sound')]))).toEqual(['sound']);
    expect(place(update, indexOf([on(one, 'full')]))).toEqual(['sound']);
    expect(place(update, indexOf([on(one, 'full'), on(two, 'sound')]))).toEqual(['full']);
  },
);

test('a planned move does not go to a node that has become unfit, but a global task does', () => {
  const task = pendingTask('t', 'web');
  expect(place([{ ...task, rebalancesTo: 'full' }])).toEqual(['sound']);
  expect(confirmGroup(indexOf(), [{ ...task, nodeId: 'full', pinned: true }])[0].refusals).toBeUndefined();
});
