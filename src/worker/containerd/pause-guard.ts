/**
 * Resumes paused containers when the daemon dies. A shell waits on a pipe from the daemon. It has
 * no deadline, because a daemon that is only slow would go on copying, and save a torn copy.
 */
import { ClusterError } from '../../lib/errors.ts';
import { embed } from '../system/embedded.ts';
import { start } from '../system/run.ts';
import { findFreezer } from './host/cgroups.ts';

const script = embed('src/worker/containerd/embedded/pause-guard.sh');

export interface PauseGuard {
  /** Resolves once containers may be paused. It stays pending if the guard fails before that. */
  readonly ready: Promise<void>;
  /** Settles when the guard has ended. Unless `end` was called, it may have resumed containers. */
  readonly ended: Promise<void>;
  /** Ends the guard, which then resumes nothing. */
  end(): void;
}

/** Starts a guard for the containers below this cgroup. Errors: `failed_precondition`. */
export function startPauseGuard(cgroupParent: string, roots?: string[]): PauseGuard {
  const freezer = findFreezer(cgroupParent, roots);
  if (freezer === undefined)
    throw new ClusterError('failed_precondition', 'the host has no cgroup freezer: stop the tasks, or use --live');
  const ready = Promise.withResolvers<void>();
  const args = ['-c', script, 'pause-guard', freezer.folder, freezer.file, freezer.thawed];
  const { ended, end } = start('sh', args, () => ready.resolve());
  return { ready: ready.promise, ended, end };
}
