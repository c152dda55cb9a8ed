import { expect, test } from 'vitest';
import type { Service, Task } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import { assess } from './assess.ts';

const updateStatus = { state: 'updating', startedAt: 100, message: '' } as const;
const service = { id: 'web', specVersion: 2, updateStatus } as unknown as Service;
const context = { service, startedAt: 100, monitorMs: 5_000, isOutdated: () => false, nodeOf: () => undefined };

function ended(change: Partial<Task>): Task {
  const status = { state: TaskState.failed, timestamp: 0, message: '', err: '' };
  const meta = { version: 1, createdAt: 100, updatedAt: 900_000 };
  const made = { id: 't', slot: 1, nodeId: '', specVersion: 2, desired: TaskState.running, status, meta };
  return { ...made, updateBegunAt: 100, ...change } as unknown as Task;
}

test('between the end of a task that ran and the creation of its successor the slot has time from that end on', () => {
  const { stage, begunAt, failure } = assess([ended({ runningSince: 200, endedAt: 900_000 })], context);
  expect([stage, begunAt, failure]).toEqual(['underway', 900_000, undefined]);
});

test('the time of a slot whose tasks never ran begins when the update began there', () => {
  expect(assess([ended({ endedAt: 900_000 })], context)).toMatchObject({ stage: 'underway', begunAt: 100 });
});

test('how long a task ran follows from the timestamps of the leader, whatever was written about it since', () => {
  const early = ended({ runningSince: 200, endedAt: 5_200 });
  expect(assess([early], context).failure).toEqual({ taskId: 't', why: '' });
  expect(assess([ended({ runningSince: 200, endedAt: 5_201 })], context).failure).toBeUndefined();
});

test('a stand-in that meets the new placement does not end the update of its slot', () => {
  const fresh = ended({ id: 'fresh', handover: 'start-first', status: { state: TaskState.assigned, err: '' } });
  const standIn = { ...fresh, id: 'stand-in', specVersion: 1, updateBegunAt: undefined, isStandIn: true };
  expect(assess([fresh, standIn], context)).toMatchObject({ stage: 'underway', taskId: 'fresh' });
});

test('a task that returns and meets the new placement ends the update once the unplaced one is withdrawn', () => {
  const returned = ended({ id: 'old', specVersion: 1, updateBegunAt: undefined, status: { state: TaskState.running } });
  const unplaced = ended({ id: 'new', status: { state: TaskState.pending, err: '' } });
  expect(assess([returned, unplaced], context)).toMatchObject({ stage: 'underway', taskId: 'new' });
  expect(assess([returned, { ...unplaced, desired: TaskState.remove }], context).stage).toBe('updated');
});
