/** A set-up file of vitest: prints the daemons' last lines when a test or a hook of a suite fails. */
import { afterAll, beforeEach, type RunnerTask } from 'vitest';
import { printDaemonLogs } from './daemon-logs.ts';

function hasFailedHook(task: Readonly<RunnerTask>): boolean {
  return task.type === 'suite' && (task.result?.errors !== undefined || task.tasks.some(hasFailedHook));
}

beforeEach(({ onTestFailed }) => onTestFailed(printDaemonLogs));

/* oxlint-disable no-empty-pattern */
// biome-ignore lint/correctness/noEmptyPattern: vitest reads the names of fixtures from this pattern
afterAll(({}, file) => {
  if (hasFailedHook(file)) printDaemonLogs();
});
