/**
 * The process through which the daemon reaches a container's network and files.
 *
 * Not every process of the container's cgroup will do. While the container is created or a command
 * starts in it, the runtime is there too, and still has containerd's namespaces. containerd names
 * the main process only once the creation has ended.
 */

import type { ExecutorContext } from './context.ts';
import { processesIn } from './host/cgroups.ts';

type Context = Pick<ExecutorContext, 'runtime' | 'cgroupParent'>;

/** Returns the pid that containerd has named to this daemon, unless that process has ended. */
export function recallMainProcess({ runtime, cgroupParent }: Context, taskId: string): number | undefined {
  const pid = runtime.recallPid(taskId);
  // A process elsewhere may have got the number since.
  return pid !== undefined && processesIn(`${cgroupParent}/${taskId}`).includes(pid) ? pid : undefined;
}

/**
 * Finds the main process as `recallMainProcess` does, but also for a container of an earlier
 * daemon.
 * Errors: those of containerd.
 */
export async function findMainProcess(context: Context, taskId: string): Promise<number | undefined> {
  const { runtime, cgroupParent } = context;
  if (runtime.recallPid(taskId) === undefined && processesIn(`${cgroupParent}/${taskId}`).length > 0)
    await runtime.process(taskId);
  return recallMainProcess(context, taskId);
}
