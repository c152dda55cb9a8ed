import { sameCode } from '../model/equal.ts';
import type { Service, Task } from '../model/objects.ts';
import { isUpdating } from '../model/releases/update.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { isOneShot } from '../tasks/progress.ts';
import { isHealthy, isServing } from '../tasks/serving.ts';
import { currentTask, isJob, slotsOf } from '../tasks/slot.ts';
import { endedByItself, isLive, isLiveOn, isOnNode, isWanted } from '../tasks/task.ts';
import { isUpToDate } from '../tasks/up-to-date.ts';
import { type Dependency } from './dependencies.ts';
import { hasRun, isMigration, sentAt } from './migration.ts';

/**
 * Whether a task of the dependency's present spec meets the condition. If the dependant is only
 * being started (`isStart`), a task of an earlier spec will do too.
 */
export function meetsCondition(view: ClusterView, { service, condition }: Dependency, isStart = false): boolean {
  // A task with a health check reaches `running` only once it is healthy.
  const least = condition === 'service_started' ? TaskState.starting : TaskState.running;
  return listTasks(view, service).some((task) => {
    const isDone = task.status.state === TaskState.complete && isOneShot(service.spec);
    const isUp = task.status.state >= least && isLiveOn(task, view.get('node', task.nodeId));
    const isReady = isUp && (condition === 'service_started' || isServing(task));
    return (
      (isStart && isUp && (condition === 'service_started' || isHealthy(task))) ||
      ((isDone || isReady) && isUpToDate(task, service, view))
    );
  });
}

/** Lists one task of each slot that the service's update has yet to reach. */
export function listOutdatedTasks(view: ClusterView, service: Service): readonly Task[] {
  if (isJob(service) || (service.updateStatus !== undefined && !isUpdating(service))) return [];
  return slotsOf(listTasks(view, service), (id) => view.get('node', id)).flatMap(({ tasks }) => {
    const last = currentTask(tasks);
    if (last === undefined || [last, ...tasks.filter(isWanted)].some((task) => isUpToDate(task, service, view)))
      return [];
    // The update of a global service skips the nodes that take no task.
    const node = view.get('node', last.nodeId);
    const isOpen = node?.status.state === 'ready' && node.spec.Availability === 'active';
    const isInUse = isWanted(last) || last.status.state === TaskState.complete;
    return last.pinned !== true || (isOpen && isInUse) ? last : [];
  });
}

/** Whether no task has got a node since the service was created or started, or its run began. */
export function awaitsFirstTask(view: ClusterView, service: Service): boolean {
  const tasks = listTasks(view, service).filter((task) => task.jobIteration === service.jobStatus?.iteration);
  if (tasks.some((task) => isSinceStart(task, service) && hasBegun(task))) return false;
  // If all tasks have ended, none is awaited: a start repeats no work that has come to its end.
  return tasks.some(isLive) || (tasks.length === 0 && isJob(service));
}

function isSinceStart(task: Task, { startVersion = 0 }: Service): boolean {
  return task.specVersion >= startVersion || isLive(task);
}

export function listTasks(view: ClusterView, { id }: Service): readonly Task[] {
  return [...view.tasksOfService(id)];
}

/** Returns when the user last asked for the service's spec. A deploy may ask for the same again. */
export function getChangeTime(service: Service): number {
  return Math.max(sentAt(service), service.deployed?.At ?? 0, service.startedAt ?? 0);
}

/** Whether the service is a job, or a migration that is not restarted after its success. */
export function runsOnce(view: ClusterView, service: Service): boolean {
  return isJob(service) || (isOneShot(service.spec) && isMigration(view, service));
}

/**
 * Whether a task of the service's present spec has completed, or has run since the service's last
 * start.
 */
export function hasWorked(view: ClusterView, service: Service): boolean {
  const isProof = (task: Task): boolean =>
    task.status.state === TaskState.complete ||
    (isSinceStart(task, service) && (task.runningSince !== undefined || task.status.state === TaskState.running));
  return listTasks(view, service).some((task) => isProof(task) && isUpToDate(task, service, view));
}

/**
 * Whether the service's spec has other code than its tasks that run or ran last. A job or migration
 * whose present spec has yet to run counts too.
 */
export function bringsNewCode(view: ClusterView, service: Service): boolean {
  const ran = listTasks(view, service).filter(hasRun);
  if (runsOnce(view, service) && !ran.some((task) => isUpToDate(task, service, view))) return true;
  const present = ran.some(isLive) ? ran.filter(isLive) : ran.slice(-1);
  return present.length > 0 && !present.some((task) => sameCode(task.spec, service.spec.TaskTemplate));
}

/**
 * Returns the end of the period of `limitMs` that began at `since`, or undefined if it is over. It
 * is also over if the clock was set back to `limitMs` or more before `since`.
 */
export function findDeadline(now: number, since: number, limitMs: number): number | undefined {
  return Math.abs(now - since) < limitMs ? since + limitMs : undefined;
}

/** Whether the task, or one that it restarts, has got a node. */
export function hasBegun(task: Task): boolean {
  return isOnNode(task) || task.runningSince !== undefined || endedByItself(task) || task.restarts.length > 0;
}
