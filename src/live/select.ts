/** Questions that every view asks about the rows. Pure. */
import { isTerminal, stateOf, TaskState } from '../model/task-state.ts';
import { isWanted } from '../tasks/task.ts';
import type { Amount, ClusterState, TaskRow } from './state.ts';

const collator = new Intl.Collator('en', { numeric: true });

/** `n2` comes before `n10`. */
export function sortedByName<T extends { readonly name: string }>(rows: Iterable<T>): T[] {
  return [...rows].sort((a, b) => collator.compare(a.name, b.name));
}

export function groupBy<T>(rows: Iterable<T>, keyOf: (row: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const row of rows) {
    const group = groups.get(keyOf(row));
    if (group === undefined) groups.set(keyOf(row), [row]);
    else group.push(row);
  }
  return groups;
}

/** `web.3`, or `web.HOSTNAME` for a global service. */
export function taskName({ services, nodes }: ClusterState, { serviceId, slot, nodeId }: TaskRow): string {
  return `${services.get(serviceId)?.name ?? serviceId}.${slot ?? nodes.get(nodeId)?.name ?? nodeId}`;
}

export function hasEnded({ state }: TaskRow): boolean {
  return isTerminal(stateOf(state) ?? TaskState.new);
}

export function hasFailed({ state }: TaskRow): boolean {
  return state === 'failed' || state === 'rejected';
}

/** The managers have asked it to stop, and it has not ended yet. */
export function isStopping(task: TaskRow): boolean {
  return !hasEnded(task) && !isWanted({ desired: stateOf(task.desired) ?? TaskState.running });
}

/** The sum of the reservations of the tasks that a node has now. */
export function allocated(tasks: Iterable<TaskRow>): Amount {
  const sum = { cores: 0, memoryBytes: 0 };
  for (const task of tasks) {
    if (task.reserved === undefined || hasEnded(task) || ['new', 'pending'].includes(task.state)) continue;
    sum.cores += task.reserved.cores;
    sum.memoryBytes += task.reserved.memoryBytes;
  }
  return sum;
}
