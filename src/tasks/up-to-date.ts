/** Whether a task is what its service asks for now, or an update has to replace it. Pure. */

import { sameEndpoint, sameTaskSpec } from '../model/equal.ts';
import type { Node, Service, Task } from '../model/objects.ts';
import { isUpdated } from '../model/releases/update.ts';
import { sameHostAccess } from '../model/rules/host.ts';
import type { ServiceSpec, TaskSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import { constraintsMatch, serviceConstraints } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import { isLive } from './task.ts';

type Nodes = Pick<ClusterView, 'get' | 'tasksOfNode'>;

/**
 * Whether the task is what its service asks for now. A task of a job is up to date during the
 * execution that it was created for.
 */
export function isUpToDate(task: Task, service: Service, view: Nodes): boolean {
  if (service.jobStatus !== undefined) return task.jobIteration === service.jobStatus.iteration;
  // `service start` gives a slot that had failed another attempt.
  const hasFailed = task.status.state === TaskState.failed || task.status.state === TaskState.rejected;
  if (hasFailed && task.specVersion < (service.startVersion ?? 0)) return false;
  return task.specVersion === service.specVersion || meetsSpec(task, service.spec, view);
}

/** Whether the task may stay when `spec` becomes the spec of its service. */
export function meetsSpec(task: Task, spec: ServiceSpec, view: Nodes): boolean {
  return matches(task, spec, view.get('node', task.nodeId)) && !exceedsLimit(task, spec, view);
}

/**
 * Whether an update has to replace the task. This is the negation of `meetsSpec` without the
 * `MaxReplicas` check, which scans the node's tasks.
 */
export function isOutdated(task: Task, service: Service, node: Node | undefined): boolean {
  return task.specVersion !== service.specVersion && !matches(task, service.spec, node);
}

/**
 * Whether the task matches the spec. A changed placement outdates only the tasks on nodes that it
 * rules out, and those without a node.
 */
function matches(task: Task, spec: ServiceSpec, node: Node | undefined): boolean {
  const desired = spec.TaskTemplate;
  if (!sameEndpoint(task.endpoint, spec.EndpointSpec)) return false;
  if (!sameHostAccess(task.serviceLabels, spec.Labels)) return false;
  if (sameTaskSpec(task.spec, desired)) return true;
  if (node === undefined || !isSameExceptPlacement(task.spec, desired)) return false;
  // The node object alone does not tell whether a new `node.services` constraint holds.
  const known = serviceConstraints(task.spec.Placement).map(({ operator, value }) => operator + value);
  if (serviceConstraints(desired.Placement).some(({ operator, value }) => !known.includes(operator + value)))
    return false;
  return constraintsMatch(desired.Placement?.Constraints, node);
}

/**
 * Whether no update will replace the task: it has the service's spec, or a completed placement-only
 * update kept it.
 */
export function isSettled(task: Task, service: Service): boolean {
  if (task.specVersion === service.specVersion) return true;
  const desired = service.spec.TaskTemplate;
  if (!sameEndpoint(task.endpoint, service.spec.EndpointSpec)) return false;
  if (!sameHostAccess(task.serviceLabels, service.spec.Labels)) return false;
  return sameTaskSpec(task.spec, desired) || (isUpdated(service) && isSameExceptPlacement(task.spec, desired));
}

export function isSameExceptPlacement(one: TaskSpec, other: TaskSpec): boolean {
  const [{ Placement: _, ...rest }, { Placement: __, ...otherRest }] = [one, other];
  return sameTaskSpec(rest, otherRest);
}

/** Whether the limit of replicas per node has changed since the task was created. */
export function hasOtherLimit(task: Task, spec: ServiceSpec): boolean {
  return maxPerNode(task.spec) !== maxPerNode(spec.TaskTemplate);
}

/** Returns the most replicas per node, or 0 for no limit. */
export function maxPerNode({ Placement }: TaskSpec): number {
  return Placement?.MaxReplicas ?? 0;
}

/** Whether the task is surplus under a changed `MaxReplicas`. The node's oldest tasks stay. */
export function exceedsLimit(task: Task, spec: ServiceSpec, view: Pick<ClusterView, 'tasksOfNode'>): boolean {
  const max = maxPerNode(spec.TaskTemplate);
  if (max === 0 || !hasOtherLimit(task, spec) || task.nodeId === '' || !isLive(task)) return false;
  let older = 0;
  for (const other of view.tasksOfNode(task.nodeId)) {
    if (other.serviceId === task.serviceId && isLive(other) && isOlder(other, task)) older += 1;
  }
  return older >= max;
}

function isOlder(one: Task, other: Task): boolean {
  const apart = one.meta.createdAt - other.meta.createdAt;
  return apart === 0 ? one.id < other.id : apart < 0;
}
