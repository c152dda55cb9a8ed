import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import type { TaskReport } from '../../model/messages/assignment.ts';
import type { TaskStatus } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import { Reporter } from './reporter.ts';

const status = (state: number): TaskStatus => ({ state, at: 0, message: '' }) as unknown as TaskStatus;

function opened() {
  const clock = new VirtualClock();
  const reported: string[] = [];
  const reporter = new Reporter(clock, (error) => {
    throw error;
  });
  const send = (reports: readonly TaskReport[]) =>
    reported.push(reports.map(({ taskId, status: { state } }) => `${taskId}:${state}`).join(' '));
  reporter.session(send);
  return { clock, reported, reporter };
}

test('states that a task only passes through are not reported; the one it stays in is, with those of others', async () => {
  const { clock, reported, reporter } = opened();
  reporter.put('a', status(TaskState.accepted));
  reporter.put('b', status(TaskState.accepted));
  reporter.put('a', status(TaskState.preparing));
  await clock.advance(60);
  reporter.put('b', status(TaskState.starting));
  expect(reported).toEqual([]);
  await clock.advance(1_940);
  expect(reported).toEqual(['a:320 b:448']);
});

test('a state that the leader waits for is reported at once, and alone', async () => {
  const { clock, reported, reporter } = opened();
  reporter.put('a', status(TaskState.preparing));
  reporter.put('b', status(TaskState.starting));
  reporter.put('a', status(TaskState.failed));
  reporter.put('c', status(TaskState.ready));
  await clock.advance(1);
  expect(reported).toEqual(['a:704 c:384']);
  reporter.put('d', status(TaskState.rejected));
  await clock.advance(1);
  expect(reported).toEqual(['a:704 c:384', 'd:768']);
  await clock.advance(1_998);
  expect(reported).toEqual(['a:704 c:384', 'd:768', 'b:448']);
});

test('tasks that start together share a report, and a slow one delays the others by half a second at most', async () => {
  const { clock, reported, reporter } = opened();
  for (const id of ['a', 'b']) reporter.put(id, status(TaskState.starting));
  reporter.put('a', status(TaskState.running));
  await clock.advance(100);
  reporter.put('b', status(TaskState.running));
  await clock.advance(1);
  expect(reported).toEqual(['a:512 b:512']);
  reporter.put('slow', status(TaskState.preparing));
  reporter.put('c', status(TaskState.running));
  await clock.advance(500);
  reporter.put('d', status(TaskState.running));
  await clock.advance(1);
  expect(reported.slice(1)).toEqual(['c:512', 'd:512']);
});

test('tasks that start together still share a report after their slow start was reported', async () => {
  const { clock, reported, reporter } = opened();
  const ids = ['a', 'b', 'stuck'];
  for (const id of ids) reporter.put(id, status(TaskState.preparing));
  await clock.advance(2_000);
  reporter.acknowledged(ids.map((taskId) => ({ taskId, state: TaskState.preparing })));
  for (const id of ['a', 'b', 'later']) {
    for (const state of [TaskState.ready, TaskState.starting, TaskState.running]) reporter.put(id, status(state));
    await clock.advance(100);
  }
  expect(reported.slice(1)).toEqual(['later:512']);
  await clock.advance(200);
  expect(reported.slice(2)).toEqual(['a:512 b:512']);
});

test('one report per task is on the way; what came meanwhile follows its acknowledgement', async () => {
  const { clock, reported, reporter } = opened();
  reporter.put('a', status(TaskState.ready));
  await clock.advance(1);
  reporter.put('a', status(TaskState.starting));
  reporter.acknowledged([{ taskId: 'a', state: TaskState.ready }]);
  await clock.advance(50);
  expect(reported).toEqual(['a:384']);
  await clock.advance(1_950);
  expect(reported).toEqual(['a:384', 'a:448']);
  reporter.put('a', status(TaskState.running));
  await clock.advance(200);
  expect(reported).toHaveLength(2);
  reporter.acknowledged([{ taskId: 'a', state: TaskState.starting }]);
  await clock.advance(1);
  expect(reported.at(-1)).toBe('a:512');
  reporter.acknowledged([{ taskId: 'a', state: TaskState.running }]);
  expect(reporter.size).toBe(0);
});

test('a new session gets everything that no manager acknowledged', async () => {
  const { clock, reported, reporter } = opened();
  reporter.put('a', status(TaskState.running));
  await clock.advance(1);
  reporter.session(undefined);
  reporter.put('b', status(TaskState.preparing));
  await clock.advance(2_000);
  reporter.session((reports) => reported.push(`again ${reports.length}`));
  await clock.advance(1);
  expect(reported).toEqual(['a:512', 'again 2']);
});
