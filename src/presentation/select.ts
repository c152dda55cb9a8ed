/** Questions that every view asks about the rows. Pure. */

import { isTerminal, stateOf, TaskState } from '../model/task-state.ts';
import { isWanted } from '../tasks/task.ts';
import type { Amount, ClusterState, ServiceRow, TaskRow } from './state.ts';

export const collator = new Intl.Collator('en', { numeric: true });

/** Sorts rows by name, with numbers by value: `n2` comes before `n10`. */
export function sortedByName<T extends { readonly name: string }>(rows: Iterable<T>): T[] {
  return [...rows].sort((a, b) => collator.compare(a.name, b.name));
}

/** Names a task: `web.3`, or `web.HOSTNAME` for a global service. */
export function taskName({ services, nodes }: ClusterState, { serviceId, slot, nodeId }: TaskRow): string {
  return `${services.get(serviceId)?.name ?? serviceId}.${slot ?? nodes.get(nodeId)?.name ?? nodeId}`;
}

export function hasEnded({ state }: TaskRow): boolean {
  return isTerminal(stateOf(state) ?? TaskState.new);
}

export function hasFailed({ state }: TaskRow): boolean {
  return state === 'failed' || state === 'rejected';
}

/** Whether the managers have asked the task to stop, and it has not ended yet. */
export function isStopping(task: TaskRow): boolean {
  return !hasEnded(task) && !isWanted({ desired: stateOf(task.desired) ?? TaskState.running });
}

/** Sums the reservations of the tasks that a node has now. */
export function allocated(tasks: Iterable<TaskRow>): Amount {
  const sum = { cores: 0, memoryBytes: 0 };
  for (const task of tasks) {
    if (task.reserved === undefined || hasEnded(task) || ['new', 'pending'].includes(task.state)) continue;
    sum.cores += task.reserved.cores;
    sum.memoryBytes += task.reserved.memoryBytes;
  }
  return sum;
}

function slotKey({ serviceId, slot, nodeId }: TaskRow): string {
  return `${serviceId}.${slot ?? nodeId}`;
}

function newestPerSlot(tasks: readonly TaskRow[]): TaskRow[] {
  return [...Map.groupBy(tasks, slotKey).values()].map((slot) =>
    slot.reduce((a, b) => (b.createdAt > a.createdAt ? b : a)),
  );
}

/** Counts the slots of a service whose newest task has exited with 0. */
export function completedSlots(tasks: ClusterState['tasks'], serviceId: string): number {
  const own = [...tasks.values()].filter((task) => task.serviceId === serviceId);
  return newestPerSlot(own).filter(({ state, desired }) => state === 'complete' && desired !== 'remove').length;
}

/**
 * Lists the tasks that have not ended, and the last failure of each slot that has not run since. A
 * slot in which only an older task goes on, as after a rollback, has left its failure behind.
 */
export function currentTasks(tasks: readonly TaskRow[]): TaskRow[] {
  const failing = new Set(tasks.filter(hasFailed).map(({ serviceId }) => serviceId));
  const started = tasks.filter((task) => failing.has(task.serviceId) && (task.state === 'running' || hasEnded(task)));
  const live = tasks.filter((task) => !hasEnded(task));
  const slots = Map.groupBy(
    live.filter(({ serviceId }) => failing.has(serviceId)),
    slotKey,
  );
  const isSettled = (task: TaskRow) =>
    slots.get(slotKey(task))?.every((one) => one.state === 'running' && !isStopping(one)) === true;
  return [...live, ...newestPerSlot(started).filter((task) => hasFailed(task) && !isSettled(task))];
}

export function followsFailure(tasks: ClusterState['tasks'], task: TaskRow): boolean {
  const slot = [...tasks.values()].filter((one) => one.serviceId === task.serviceId && slotKey(one) === slotKey(task));
  return currentTasks(slot).some(hasFailed);
}

/**
 * Caches the running tasks by slot. In an outage, `isReplaced` is called for thousands of tasks of
 * the same state.
 */
const runningBySlot = new WeakMap<ClusterState['tasks'], ReadonlyMap<string, readonly TaskRow[]>>();

/**
 * Whether a newer task runs in this task's slot. The desired state does not tell, because a task on
 * a dead node stays wanted in case the node returns.
 */
export function isReplaced(tasks: ClusterState['tasks'], task: TaskRow): boolean {
  if (!runningBySlot.has(tasks)) {
    const running = [...tasks.values()].filter(({ state }) => state === 'running');
    runningBySlot.set(tasks, Map.groupBy(running, slotKey));
  }
  const slot = runningBySlot.get(tasks)?.get(slotKey(task)) ?? [];
  return slot.some(({ createdAt }) => createdAt > task.createdAt);
}

/** Says why a task is still on a node that drains. */
export function drainBlocker({ tasks, nodes }: ClusterState, task: TaskRow): string {
  if (nodes.get(task.nodeId)?.state === 'down') return 'The node is down and cannot confirm that it has stopped.';
  if (isStopping(task)) return 'Its container is stopping.';
  const next = [...tasks.values()].find(
    (other) => other.id !== task.id && slotKey(other) === slotKey(task) && !hasEnded(other) && !isStopping(other),
  );
  if (next === undefined) return 'It waits for its turn to move.';
  const host = nodes.get(next.nodeId)?.name;
  return `Its replacement is ${next.state}${host === undefined ? '' : ` on ${host}`}${next.error && `: ${next.error}`}.`;
}

/**
 * Names the images that a service's tasks run, or else that of its spec. They differ while an
 * update waits or is under way.
 */
export function describeImages({ image }: ServiceRow, tasks: readonly TaskRow[]): string {
  const running = tasks.filter(({ state }) => state === 'running').map((task) => task.image);
  return [...new Set(running)].sort().join(', ') || image;
}

/** Lists the services with a slot that was last on this node, and has found no other node since. */
export function listStrandedServices({ services, tasks }: ClusterState, nodeId: string): ServiceRow[] {
  const placed = [...tasks.values()].filter((task) => task.nodeId !== '');
  const left = newestPerSlot(placed).filter((task) => task.nodeId === nodeId);
  const ids = new Set(left.map(({ serviceId }) => serviceId));
  return sortedByName([...ids].flatMap((id) => services.get(id) ?? []));
}

/**
 * Sums up what the lists of volumes and images depend on: which nodes answer, and what runs where.
 * A crash loop does not change the text, since the nodes measure their disks for each list.
 */
export function summarizeDiskUse({ error, problems, nodes, tasks }: ClusterState): string {
  const started = [...tasks.values()].filter((task) => task.state === 'running' || hasFailed(task));
  const facts = [
    ...problems.map(({ code }) => code),
    ...[...nodes.values()].map(({ id, state, manager }) => `${id} ${state} ${manager}`),
    ...started.map((task) => `${slotKey(task)} ${task.nodeId} ${task.image}`),
  ];
  return [error, ...new Set(facts)].sort().join();
}
