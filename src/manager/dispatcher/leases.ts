/**
 * The leader's side of leases (design/leases.md). It grants a task its lease only when no other
 * task of the slot can still run. Only the monotonic clock counts, and nothing is stored.
 */
import type { Clock } from '../../lib/clock.ts';
import { isExclusive, type LeaseRequest, leaseWaitMs } from '../../model/lease.ts';
import type { Task } from '../../model/objects.ts';
import { isTerminal, TaskState } from '../../model/task-state.ts';
import { standsFor } from '../../tasks/name.ts';
import { slotKey } from '../../tasks/slot.ts';
import { isOnNode, isWanted } from '../../tasks/task.ts';
import type { LeaderLoop, Store } from '../store/port.ts';
import type { Session } from './session.ts';

export interface LeasesOptions {
  readonly store: Pick<Store, 'view' | 'subscribe'>;
  readonly clock: Clock;
  /** Resolves when a quorum has confirmed, after the call, that this manager still leads. */
  readonly confirmLead: () => Promise<void>;
}

interface Holder {
  /** When the task's container is certain to be gone, by the monotonic clock. */
  readonly until: number;
  /**
   * Whether the lease is only assumed: an earlier leader may have granted it, and this leader has
   * not.
   */
  readonly isAssumed: boolean;
}

type Asker = Pick<Session, 'nodeId' | 'send'>;

export class Leases implements LeaderLoop {
  readonly name = 'leases';
  readonly #options: LeasesOptions;
  /** The holders of leases, by slot and then by task. */
  readonly #holders = new Map<string, Map<string, Holder>>();
  /**
   * The sessions that have a request under way. Their further requests are dropped, and the agent
   * repeats them.
   */
  readonly #asking = new Set<Asker>();
  #unsubscribe: (() => void) | undefined;

  constructor(options: LeasesOptions) {
    this.#options = options;
  }

  start(): void {
    const { store } = this.#options;
    for (const task of store.view.list('task')) {
      const mayRun = isOnNode(task) || task.status.state === TaskState.orphaned;
      if (mayRun && task.desired > TaskState.ready && isExclusive(task.serviceLabels)) this.#recordLease(task, true);
    }
    this.#unsubscribe = store.subscribe(({ events }) => {
      for (const { table, before, after } of events)
        if (table === 'task' && before !== undefined && isExclusive(before.serviceLabels)) this.#changed(before, after);
    });
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
  }

  /**
   * Grants the leases that may be granted, and answers the agent. A leader that was deposed, and
   * does not know it yet, gives no answer.
   */
  async answer(session: Asker, { askedAt, held, wanted }: LeaseRequest): Promise<void> {
    if (this.#asking.has(session)) return;
    this.#asking.add(session);
    try {
      await this.#options.confirmLead();
    } catch {
      return;
    } finally {
      this.#asking.delete(session);
    }
    if (this.#unsubscribe === undefined) return;
    const granted = (isHeld: boolean) => (id: string) => this.#grant(id, session.nodeId, isHeld);
    const taskIds = [...held.filter(granted(true)), ...wanted.filter(granted(false))];
    session.send({ kind: 'leased', askedAt, taskIds });
  }

  #grant(taskId: string, nodeId: string, isHeld: boolean): boolean {
    const { store, clock } = this.#options;
    const task = store.view.get('task', taskId);
    if (task?.nodeId !== nodeId || !isExclusive(task.serviceLabels)) return false;
    // A task that has to stop can renew its lease until it has stopped, but gets no new lease.
    if (!isOnNode(task) || !(isHeld || isWanted(task))) return false;
    for (const [id, { until, isAssumed }] of this.#holders.get(keyOf(task)) ?? []) {
      // An assumed holder does not block a renewal: the asker's lease is still valid, which proves
      // that no earlier leader has granted another.
      if (id !== taskId && until > clock.monotonic() && !(isAssumed && isHeld)) return false;
    }
    this.#holders.delete(keyOf(task));
    this.#recordLease(task, false);
    return true;
  }

  #recordLease(task: Task, isAssumed: boolean): void {
    const until = this.#options.clock.monotonic() + leaseWaitMs(task.spec);
    const holders = this.#holders.getOrInsertComputed(keyOf(task), () => new Map());
    holders.set(task.id, { until, isAssumed });
  }

  /**
   * Ends a lease early when the agent has reported the end of the task. `orphaned` does not count,
   * because no agent reports that state.
   */
  #changed(task: Task, after: Task | undefined): void {
    const holders = this.#holders.get(keyOf(task));
    const holder = holders?.get(task.id);
    if (holders === undefined || holder === undefined) return;
    const { state } = (after ?? task).status;
    const hasEnded = isTerminal(state) && state !== TaskState.orphaned;
    if (hasEnded || holder.until <= this.#options.clock.monotonic()) holders.delete(task.id);
    if (holders.size === 0) this.#holders.delete(keyOf(task));
  }
}

/**
 * Returns the key of the task's slot. The key has the service's name and not its id, because a
 * service that is removed and created again has the same storage.
 */
function keyOf(task: Task): string {
  const { serviceName, slot } = standsFor(task);
  return slotKey(serviceName, slot);
}
