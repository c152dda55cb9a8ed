import { expect, test } from 'vitest';
import { taskRow } from './rows.ts';
import { allocated, currentTasks } from './select.ts';
import { apiTask } from './testing/source.ts';

/** The tasks of one slot, oldest first. */
function history(...states: string[]) {
  const reserved = { cores: 1, memoryBytes: 10 };
  return states.map((state, at) => ({ ...taskRow(apiTask('web.1', 'n1', state)), createdAt: at, reserved }));
}

test.each([
  [
    ['failed', 'rejected', 'ready'],
    ['ready', 'rejected'],
  ],
  [['running', 'failed'], ['running']],
  [
    ['running', 'failed', 'ready'],
    ['running', 'ready', 'failed'],
  ],
  [['failed', 'running'], ['running']],
  [['failed', 'complete'], []],
])('a failure is shown until its slot has run again: %j', (states, shown) => {
  expect(currentTasks(history(...states)).map(({ state }) => state)).toEqual(shown);
});

test('a task allocates from its assignment to its end', () => {
  expect(allocated(history('failed', 'running', 'assigned', 'pending'))).toEqual({ cores: 2, memoryBytes: 20 });
});
