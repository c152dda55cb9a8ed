/**
 * Records that a task failed while a service that it depends on was down. Such a failure says
 * nothing about the task's own service. The leader records this with the task's end, so that the
 * verdict on the task never changes. Pure.
 */
import { replicasOf } from '../model/defaults.ts';
import type { Service, Task } from '../model/objects.ts';
import { ownLabels } from '../model/services/labels.ts';
import { isOneOff } from '../model/services/one-off.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { completionOf } from '../tasks/outcome.ts';
import { isOneShot } from '../tasks/progress.ts';
import { isServingOn } from '../tasks/serving.ts';
import { isJob } from '../tasks/slot.ts';
import { isWanted } from '../tasks/task.ts';
import { collectUpstream, mustComplete } from './dependencies.ts';
import { isMigration } from './migration.ts';

/**
 * Whether the leader hears from the node now. The node's stored state is not enough: the store
 * calls a silent node ready for its whole grace period, also after a power cut, and a dependant can
 * use up all its attempts in that time.
 */
export type IsHeard = (nodeId: string) => boolean;

/**
 * Adds `failedWithout` to a task that has just failed, if a dependency does not serve. An unhealthy
 * task counts as failed from its verdict on, since its stop may outlast the outage.
 */
export function noteAbsentDependency(view: ClusterView, task: Task, isHeard?: IsHeard): Task {
  const hasFailed = task.status.state === TaskState.failed || task.status.unhealthy === true;
  if (!hasFailed || !isWanted(task)) return task;
  const service = view.get('service', task.serviceId);
  if (service === undefined) return task;
  const absent = listAbsentDependencies(view, service, isHeard);
  if (absent.length === 0 || !isLongRunning(view, service)) return task;
  const failedWithout = absent.every(isScaledAway) ? 'unwanted-dependency' : 'dependency';
  return { ...task, failedWithout, absentServiceIds: absent.map(({ id }) => id) };
}

/**
 * Whether a dependency that the task awaits is back. One dependency is enough, since others may
 * stay away for good.
 */
export function isDependencyBack({ awaitedServiceIds = [] }: Task, absentIds: readonly string[] = []): boolean {
  return awaitedServiceIds.some((id) => !absentIds.includes(id));
}

/**
 * Lists the long-running dependencies of which no task serves. The members of a circle are left
 * out, because they would excuse each other for ever.
 */
export function listAbsentDependencies(
  view: ClusterView,
  { spec }: Service,
  isHeard: IsHeard = () => true,
): readonly Service[] {
  return ownLabels.dependsOn
    .read(spec.Labels)
    .flatMap((one) => (mustComplete(one) ? [] : (view.serviceByName(one.name) ?? [])))
    .filter((other) => !serves(view, other, isHeard) && isLongRunning(view, other))
    .filter((other) => !collectUpstream(view, other.spec.Name).has(spec.Name));
}

function serves(view: ClusterView, { id }: Service, isHeard: IsHeard): boolean {
  for (const task of view.tasksOfService(id)) {
    const node = view.get('node', task.nodeId);
    if (node?.status.state === 'ready' && isHeard(node.id) && isServingOn(task, node)) return true;
  }
  return false;
}

function isLongRunning(view: ClusterView, service: Service): boolean {
  const { spec } = service;
  if (isJob(service) || isOneOff(spec.Labels) || spec.TaskTemplate.RestartPolicy?.Condition === 'none') return false;
  return !(isOneShot(spec) && completionOf(view, service) === 'succeeded') && !isMigration(view, service);
}

function isScaledAway({ spec }: Service): boolean {
  return spec.Mode.Replicated !== undefined && replicasOf(spec) === 0;
}
