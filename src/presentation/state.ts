import type { ApiSchedule } from '../model/messages/schedule.ts';
import type { Problem } from '../model/problem.ts';
/**
 * The cluster as the dashboard and `tscluster top` show it. Pure, and it runs in a browser, too.
 * A row that has not changed keeps its identity, so a view can skip it with `===`.
 * Times are ms since the epoch. Texts come from users and nodes, and are not escaped.
 */

export interface Amount {
  readonly cores: number;
  readonly memoryBytes: number;
}

export interface NodeRow {
  readonly id: string;
  readonly name: string;
  /** `ready`, `down`, `unknown` or `disconnected`. */
  readonly state: string;
  readonly message: string;
  /** `active`, `pause` or `drain`. */
  readonly availability: string;
  /** `leader`, `reachable`, `unreachable` or `unknown`. Empty for a worker. */
  readonly manager: string;
  /** The node counts for the quorum. */
  readonly votes: boolean;
  readonly address: string;
  readonly platform: string;
  readonly version: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly capacity: Amount;
}

export interface ServiceRow {
  readonly id: string;
  /** Grows with every change of the service itself. */
  readonly version: number;
  readonly name: string;
  /** Empty outside a stack. */
  readonly stack: string;
  readonly mode: 'replicated' | 'global' | 'job';
  /** The image's name, without its digest. */
  readonly image: string;
  readonly running: number;
  /** For a job: the completions that it needs in all. */
  readonly desired: number;
  /** Slots that run, or have completed for good. For a job only the latter. */
  readonly done: number;
  /** Such as `*:8080->80/tcp`. */
  readonly ports: readonly string[];
  readonly stopped?: true;
  /** The service is a migration whose release was rolled back. */
  readonly isCancelled?: true;
  /** Another service waits for this one to complete. */
  readonly isMigration?: true;
  /** The update or first start that waits, or was dropped. `image`: the one that it brings. */
  readonly next?: { readonly message: string; readonly hasFailed: boolean; readonly image: string };
  readonly schedule?: ApiSchedule;
  /** The CPU limit of each task, in cores. */
  readonly cpuLimit?: number;
  /** The service's problems, the worst first. */
  readonly problems: readonly Problem[];
  /** The last rolling update. `state` is Docker's: `updating`, `paused`, `rollback_started`, … */
  readonly update?: { readonly state: string; readonly message: string; readonly at: number };
  /** During an update: how many tasks run the new spec. */
  readonly updated?: number;
}

export interface TaskRow {
  readonly id: string;
  readonly serviceId: string;
  /** Empty until the task has a node. */
  readonly nodeId: string;
  /** Absent for a global service. */
  readonly slot?: number;
  /** The image's name, without its digest. */
  readonly image: string;
  readonly state: string;
  readonly desired: string;
  /** The task has failed its health check, and has yet to end. */
  readonly isUnhealthy?: true;
  /** Why the task failed, or what it waits for. */
  readonly error: string;
  readonly createdAt: number;
  /** When the task reached its state. */
  readonly since: number;
  /** Absent if the task reserves nothing. */
  readonly reserved?: Amount;
  /** In cores. */
  readonly cpuLimit?: number;
}

export interface ClusterState {
  /** False until the first lists have arrived. */
  readonly loaded: boolean;
  /** Why the rows may be out of date. Empty: they are live. */
  readonly error: string;
  /** The problems of the cluster and its nodes. Each service's row has its own problems. */
  readonly problems: readonly Problem[];
  readonly nodes: ReadonlyMap<string, NodeRow>;
  readonly services: ReadonlyMap<string, ServiceRow>;
  /** Includes the ended tasks that the cluster keeps as history. */
  readonly tasks: ReadonlyMap<string, TaskRow>;
}

export const emptyState: ClusterState = {
  loaded: false,
  error: '',
  problems: [],
  nodes: new Map(),
  services: new Map(),
  tasks: new Map(),
};

interface Row {
  readonly id: string;
}

interface TablePatch<T> {
  readonly set: readonly T[];
  readonly removed: readonly string[];
}

/** The difference between two states, fit for JSON. */
export interface Patch extends Pick<ClusterState, 'loaded' | 'error' | 'problems'> {
  readonly nodes: TablePatch<NodeRow>;
  readonly services: TablePatch<ServiceRow>;
  readonly tasks: TablePatch<TaskRow>;
}

export function diff(before: ClusterState, after: ClusterState): Patch {
  return {
    loaded: after.loaded,
    error: after.error,
    problems: after.problems,
    nodes: diffTable(before.nodes, after.nodes),
    services: diffTable(before.services, after.services),
    tasks: diffTable(before.tasks, after.tasks),
  };
}

function diffTable<T extends Row>(before: ReadonlyMap<string, T>, after: ReadonlyMap<string, T>): TablePatch<T> {
  return {
    set: [...after.values()].filter((row) => before.get(row.id) !== row),
    removed: [...before.keys()].filter((id) => !after.has(id)),
  };
}

export function applyPatch(state: ClusterState, { nodes, services, tasks, ...status }: Patch): ClusterState {
  return {
    ...status,
    nodes: replaceRows(state.nodes, nodes.set, nodes.removed),
    services: replaceRows(state.services, services.set, services.removed),
    tasks: replaceRows(state.tasks, tasks.set, tasks.removed),
  };
}

/**
 * Stores `rows`, and removes those of `ids` that are not among them. Returns `table` itself when
 * that changes nothing.
 */
export function replaceRows<T extends Row>(
  table: ReadonlyMap<string, T>,
  rows: readonly T[],
  ids: Iterable<string> = table.keys(),
): ReadonlyMap<string, T> {
  const present = new Set(rows.map(({ id }) => id));
  const removed = [...ids].filter((id) => table.has(id) && !present.has(id));
  const changed = rows.filter((row) => !table.has(row.id) || JSON.stringify(table.get(row.id)) !== JSON.stringify(row));
  if (removed.length + changed.length === 0) return table;
  const next = new Map(table);
  for (const id of removed) next.delete(id);
  for (const row of changed) next.set(row.id, row);
  return next;
}
