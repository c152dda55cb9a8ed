import { ClusterError } from '../../lib/errors.ts';
import { TaskState } from '../../model/task-state.ts';
import type { Exit } from './port.ts';

/** Maps an exit to a task state and Docker's messages. */
export function outcome(exit: Exit): { readonly state: TaskState; readonly message: string; readonly err: string } {
  if (exit.exitCode === 0 && exit.reason === undefined)
    return { state: TaskState.complete, message: 'finished', err: '' };
  const why = exit.reason === undefined ? '' : `: ${exit.reason}`;
  // An unhealthy container that is asked to stop may end well.
  const how = exit.exitCode === 0 ? 'stopped' : `non-zero exit (${exit.exitCode})`;
  return { state: TaskState.failed, message: 'started', err: `task: ${how}${why}` };
}

/**
 * Throws unless the exit was a success. A container that fails before it is known to be healthy has
 * not started.
 */
export function checkEarlyExit(exit: Exit): void {
  const { err } = outcome(exit);
  if (err !== '') throw new ClusterError('failed_precondition', err);
}
