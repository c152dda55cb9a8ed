/**
 * The agent's side of leases (design/leases.md). It asks the leader for them, starts an exclusive
 * task only with one, and fails the task when its lease expires.
 */
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import { Signal } from '../../../lib/signal.ts';
import { stopGraceMs } from '../../../model/defaults.ts';
import { isExclusive, type LeaseGrant, leaseMs } from '../../../model/lease.ts';
import type { AgentMessage, AssignedTask } from '../../../model/messages/assignment.ts';
import type { Controller, Watchdog } from '../../executor/port.ts';

export interface TaskLeasesOptions {
  /** Absent: containers end with this process. */
  readonly watchdog: Watchdog | undefined;
  readonly session: () => { readonly open: boolean; send(message: AgentMessage): boolean };
  readonly clock: Clock;
  readonly log: Log;
}

const renewMs = 2_000;
const waiting = 'waiting for its lease: another task of its slot may still run, or the managers do not answer';

export class TaskLeases {
  readonly #options: TaskLeasesOptions;
  /** The leases that are held or wanted, by task id. */
  readonly #leases = new Map<string, Lease>();
  #cancelAsk: Cancel = () => {};
  #isStopped = false;

  constructor(options: TaskLeasesOptions) {
    this.#options = options;
  }

  /**
   * Wraps the controller of an exclusive task, so that `start` waits for the lease, and `start` and
   * `wait` fail when the lease expires. `mayRun`: an earlier agent may have started the container.
   */
  guard(task: AssignedTask, controller: Controller, mayRun: boolean): Controller {
    if (!isExclusive(task.serviceLabels)) return controller;
    const { clock, watchdog } = this.#options;
    const lease = new Lease(task, clock);
    const killAt = mayRun ? watchdog?.get(task.id) : undefined;
    if (killAt !== undefined) {
      lease.extend(killAt - stopGraceMs(task.spec));
      this.#leases.set(task.id, lease);
      // Ask now, because an agent that has lost its tasks hears of this one only after its session
      // has opened.
      this.ask();
    }
    const release = () => {
      lease.drop();
      this.#leases.delete(task.id);
    };
    return {
      prepare: (signal, onStalled) => controller.prepare(signal, onStalled),
      start: async (signal, explain) => {
        if (!lease.wasGranted) await this.#acquire(lease, signal, explain);
        await lease.during(signal, (both) => controller.start(both));
      },
      wait: (signal, onExit) =>
        lease.during(signal, (both) => controller.wait(both, onExit)).then((exit) => (release(), exit)),
      shutdown: () => controller.shutdown().then(release),
      halt: () => controller.halt().then((exit) => (release(), exit)),
      remove: () => controller.remove().then(release),
      status: () => controller.status(),
      ports: () => controller.ports(),
      watchProbes: (listener) => controller.watchProbes?.(listener),
      verdict: () => controller.verdict?.(),
      failureReason: () => controller.failureReason?.(),
    };
  }

  async #acquire(lease: Lease, signal: AbortSignal, explain?: (why: string) => void): Promise<void> {
    this.#leases.set(lease.task.id, lease);
    this.ask();
    let isExplained = false;
    const cancel = this.#options.clock.timer(renewMs, () => {
      isExplained = true;
      explain?.(waiting);
    });
    await lease.extended.until(() => lease.wasGranted, signal).finally(cancel);
    if (isExplained) explain?.('');
  }

  /**
   * Asks the leader for the leases now, and from then on regularly. Call it when a session opens.
   */
  ask(delayMs = 0): void {
    this.#cancelAsk();
    if (this.#isStopped || this.#leases.size === 0) return;
    const { clock, session } = this.#options;
    this.#cancelAsk = clock.timer(delayMs, () => {
      // Only an open session asks, because the leader relies on a request being younger than its
      // term.
      if (!session().open) return;
      const askedAt = clock.monotonic();
      const ids = (is: (lease: Lease) => boolean) => [...this.#leases.values()].filter(is).map(({ task }) => task.id);
      const [held, wanted] = [ids((lease) => lease.isValid), ids((lease) => !lease.wasGranted)];
      session().send({ kind: 'lease', askedAt, held, wanted });
      this.ask(renewMs);
    });
  }

  granted({ askedAt, taskIds }: LeaseGrant): void {
    for (const taskId of taskIds) {
      this.#extend(taskId, askedAt + leaseMs).catch((error) =>
        this.#options.log.warn('a lease cannot be used without a watchdog', { task: taskId, reason: messageOf(error) }),
      );
    }
  }

  async #extend(taskId: string, until: number): Promise<void> {
    const { clock, watchdog } = this.#options;
    const isOfUse = (lease: Lease) =>
      !this.#isStopped && this.#leases.has(taskId) && until > clock.monotonic() && (lease.isValid || !lease.wasGranted);
    const lease = this.#leases.get(taskId);
    if (lease === undefined || !isOfUse(lease)) return;
    await watchdog?.set(taskId, until + stopGraceMs(lease.task.spec));
    if (isOfUse(lease)) lease.extend(until);
  }

  /**
   * Stops asking for leases. The containers stay with the watchdog, where the next agent finds
   * their leases.
   */
  stop(): void {
    this.#isStopped = true;
    this.#cancelAsk();
    for (const lease of this.#leases.values()) lease.drop();
  }
}

/** The lease of one task. Once it has expired, it is never valid again. */
class Lease {
  readonly task: AssignedTask;
  readonly extended = new Signal();
  readonly #clock: Clock;
  readonly #expired = new AbortController();
  #until: number | undefined;
  #cancelExpiry: Cancel = () => {};

  constructor(task: AssignedTask, clock: Clock) {
    this.task = task;
    this.#clock = clock;
  }

  get wasGranted(): boolean {
    return this.#until !== undefined;
  }

  /**
   * Whether the lease holds now. It reads the clock, because after a pause of this process other
   * events may precede the timer of the expiry.
   */
  get isValid(): boolean {
    return this.#until !== undefined && this.#clock.monotonic() < this.#until && !this.#expired.signal.aborted;
  }

  extend(until: number): void {
    this.#until = until;
    this.#cancelExpiry();
    this.#cancelExpiry = this.#clock.timer(until - this.#clock.monotonic(), () => this.#expired.abort(expired()));
    this.extended.notify();
  }

  drop(): void {
    this.#cancelExpiry();
  }

  /**
   * Runs `work`, and aborts it when the lease expires.
   * Errors: `failed_precondition` unless the lease is valid before and after `work`.
   */
  async during<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const check = () => {
      if (!this.isValid) throw expired();
    };
    check();
    return work(AbortSignal.any([signal, this.#expired.signal])).finally(check);
  }
}

function expired(): ClusterError {
  return new ClusterError(
    'failed_precondition',
    `lease expired: the task is exclusive, and its node had no word from the managers for ${leaseMs / 1000} s`,
  );
}
