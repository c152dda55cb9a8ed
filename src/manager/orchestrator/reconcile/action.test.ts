import { expect, test } from 'vitest';
import type { Node } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import { node, pendingTask } from '../../../scheduler/testing/objects.ts';
import { desire, stop } from './action.ts';

const { assigned, running, remove, shutdown } = TaskState;

test.each<[string, Node | undefined, typeof assigned | typeof running, typeof remove | typeof shutdown]>([
  ['that never ran leaves no history', node('n1'), assigned, remove],
  ['that ran is history', node('n1'), running, shutdown],
  ['that a drain kept from running is history', node('n1', { availability: 'drain' }), assigned, shutdown],
  ['that was lost before it ran is history', node('n1', { state: 'down' }), assigned, shutdown],
  ['of a removed node is history', undefined, assigned, shutdown],
])('a task %s', (_, where, state, desired) => {
  const made = pendingTask('t1', 'web');
  const leave = where?.spec.Availability === 'drain' ? { reason: 'drain', since: 0 } : undefined;
  const task = { ...made, leave, nodeId: 'n1', status: { ...made.status, state } };
  expect(stop(task, { nodeOf: () => where })).toEqual(desire(task, desired));
});
