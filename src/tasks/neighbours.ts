/**
 * The constraints `node.services==NAME` and `node.services!=NAME`. A service that has one is a
 * follower. Pure.
 */
import type { Service, Task } from '../model/objects.ts';
import { stackLabel } from '../model/services/labels.ts';
import { originOf } from '../model/services/one-off.ts';
import type { Labels, ServiceSpec, TaskSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import { serviceConstraints } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import { leavingSince } from './leave.ts';
import { isLiveOn, isOnNode, isWanted, waitOf } from './task.ts';

export interface Neighbour {
  /** The constraint's value as the user wrote it. */
  readonly value: string;
  /**
   * The names that the value may mean, in lower case. A service of a stack may leave out the
   * stack's prefix.
   */
  readonly names: readonly string[];
  readonly isBeside: boolean;
}

export function neighboursOf({ Placement }: TaskSpec, labels: Labels): readonly Neighbour[] {
  return serviceConstraints(Placement).map(({ operator, value }) => {
    const stack = (originOf(labels)?.serviceLabels ?? labels)[stackLabel];
    const names = stack === undefined ? [value] : [`${stack}_${value}`, value];
    return { value, names: names.map((name) => name.toLowerCase()), isBeside: operator === '==' };
  });
}

/** Lists the names of the services that the spec's `node.services` constraints may mean. */
export function followedBy({ TaskTemplate, Labels: labels }: ServiceSpec): readonly string[] {
  return neighboursOf(TaskTemplate, labels).flatMap(({ names }) => names);
}

export function hasNeighbours(view: ClusterView, spec: ServiceSpec, nodeId: string): boolean {
  return neighboursOf(spec.TaskTemplate, spec.Labels).every(({ names, isBeside }) => {
    const isNamed = (task: Task) => task.serviceName !== spec.Name && names.includes(task.serviceName.toLowerCase());
    return [...view.tasksOfNode(nodeId)].some((task) => isWanted(task) && isOnNode(task) && isNamed(task)) === isBeside;
  });
}

/**
 * Whether a follower should act now on where the services that it follows are. It should not while
 * one of them restarts, moves or is restored, nor if services follow each other in a circle, which
 * would never come to rest.
 */
export function mayFollow(view: ClusterView, service: Service): boolean {
  if (allFollowed(view, service).has(service.id)) return false;
  return namedBy(view, service).every(({ id }) => ![...view.tasksOfService(id)].some((task) => isUnderWay(view, task)));
}

/** Returns the services that this service follows, also by way of others, by id. */
export function allFollowed(view: ClusterView, service: Service): ReadonlyMap<string, Service> {
  const reached = new Map(namedBy(view, service).map((other) => [other.id, other]));
  for (const other of reached.values()) for (const next of namedBy(view, other)) reached.set(next.id, next);
  return reached;
}

/** Orders tasks that come to one node together, so that each finds the services that it follows. */
export function sortFollowersLast(view: ClusterView, tasks: readonly Task[]): readonly Task[] {
  const countFollowed = ({ serviceId }: Task): number => {
    const service = view.get('service', serviceId);
    return service === undefined ? 0 : allFollowed(view, service).size;
  };
  return [...tasks].sort((one, other) => countFollowed(one) - countFollowed(other));
}

function namedBy(view: ClusterView, { id, spec }: Service): readonly Service[] {
  return followedBy(spec)
    .flatMap((name) => view.serviceByName(name) ?? [])
    .filter((other) => other.id !== id);
}

function isUnderWay(view: ClusterView, task: Task): boolean {
  const { state } = task.status;
  const node = view.get('node', task.nodeId);
  // A wanted task that has ended is about to be restarted, unless it is a job's.
  if (state > TaskState.running) return isWanted(task) && task.jobIteration === undefined;
  if (!isLiveOn(task, node)) return false;
  if (state === TaskState.running) return leavingSince(task) !== undefined;
  // The waits for a move or a writer end by themselves.
  const code = waitOf(task)?.code;
  return task.status.err === '' || code === 'move' || code === 'writer';
}
