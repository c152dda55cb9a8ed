/**
 * What tasks, services and nodes use. Each node samples its containers and keeps the samples in
 * memory. Managers ask the nodes when a client asks: usage is never written to Raft.
 */
import type { DiskRoom } from '../images/blob-store.ts';

/** The time between two samples. */
export const usageStepMs = 10_000;
/** The most samples in a history, which then covers 15 minutes. */
export const usageStepsMax = 90;
/** The most tasks of one node that have a history, ended ones included. */
export const usageTasksMax = 2_000;

/** Rates are averages since the sample before. */
export interface UsageRates {
  /** 1 is one busy core. */
  readonly cpus: number;
  /** The memory in use, without the cached files that the kernel would give up first. */
  readonly memoryBytes: number;
  readonly receivedBytesPerS: number;
  readonly sentBytesPerS: number;
  /**
   * The share of the kernel's periods in which the CPU limit stopped the task. A sum has the
   * highest one. Absent: there is no limit, or the node is older.
   */
  readonly throttled?: number;
  /** The fullest disk. Set only for a host, and not in histories. */
  readonly disk?: DiskRoom;
}

/**
 * Selects tasks of a node. A query without an id selects all tasks, and gets the history of the
 * host.
 */
export interface UsageQuery {
  readonly serviceId?: string;
  readonly taskId?: string;
  readonly history: boolean;
}

/** A node's answer to a query. */
export interface NodeUsage {
  /** CPU and memory of the whole host. The network rates are the sum of its tasks. */
  readonly host: UsageRates;
  /** The selected tasks that run, by id. */
  readonly tasks: Readonly<Record<string, UsageRates>>;
  /**
   * The sum of the selection, newest first and one step apart; null where nothing ran. It has no
   * times, because the clocks of nodes differ.
   */
  readonly history: readonly (UsageRates | null)[];
}

/** The answer of `GET /tscluster/usage`. Keys are ids. An absent key means unknown, not zero. */
export interface ClusterUsage {
  readonly tasks: Readonly<Record<string, UsageRates>>;
  /** The sums of `tasks`. */
  readonly services: Readonly<Record<string, UsageRates>>;
  /** See `NodeUsage.host`. */
  readonly nodes: Readonly<Record<string, UsageRates>>;
  /** The caller's access is limited to stacks, so `nodes` and the history of hosts are empty. */
  readonly isLimited?: true;
  /** The nodes that did not answer, with the reason. The sums lack their tasks. */
  readonly unreported: Readonly<Record<string, string>>;
  /** When the manager answered, by the clock of `history`. */
  readonly at: number;
  /** The sum of the selection, oldest first. `at`: ms since the epoch. */
  readonly history: readonly (UsageRates & { readonly at: number })[];
}

export const noUsage: UsageRates = { cpus: 0, memoryBytes: 0, receivedBytesPerS: 0, sentBytesPerS: 0 };

export function addUsage(a: UsageRates, b: UsageRates): UsageRates {
  return {
    cpus: a.cpus + b.cpus,
    memoryBytes: a.memoryBytes + b.memoryBytes,
    receivedBytesPerS: a.receivedBytesPerS + b.receivedBytesPerS,
    sentBytesPerS: a.sentBytesPerS + b.sentBytesPerS,
    ...((a.throttled ?? b.throttled) === undefined ? {} : { throttled: Math.max(a.throttled ?? 0, b.throttled ?? 0) }),
  };
}

/** Adds histories step by step. */
export function addHistories(histories: readonly NodeUsage['history'][]): NodeUsage['history'] {
  return Array.from({ length: usageStepsMax }, (_, age) => {
    const known = histories.flatMap((history) => history[age] ?? []);
    return known.length === 0 ? null : known.reduce(addUsage, noUsage);
  });
}

/**
 * How much a container's CPU limit has slowed it. The kernel counts only periods in which the
 * container had work.
 */
export interface Throttling {
  readonly periods: number;
  readonly throttledPeriods: number;
  readonly throttledNs: number;
}
