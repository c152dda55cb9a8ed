/**
 * Delays the stop of a task until no node routes to it: every connected node that had a route has
 * acknowledged a version without the route, or ten seconds have passed. Then the requests under way
 * get the drain time, and requests that a proxy reports as open get more time. Only the order of
 * events is kept here, in memory. A new leader knows of no acknowledgement, and delays each
 * stopping task once more.
 */
import { assert } from '../../../lib/assert.ts';
import type { Cancel, Clock } from '../../../lib/clock.ts';
import type { Withdrawal } from './feed.ts';

/**
 * The longest time for which a stop waits for nodes to withdraw their routes: a node that cannot
 * change its routes must not delay the others. A hung node loses its session sooner. A busy node
 * may take seconds, and routes to the task until then.
 */
export const withdrawalLimitMs = 10_000;
/**
 * The most withdrawals that one node may leave unacknowledged. Beyond this number, the oldest count
 * as acknowledged.
 */
const withdrawalsMax = 1_000;

interface Delay extends StoppingTask {
  /**
   * The registration count when the delay began. A node that registers later may have a stale route
   * until its first acknowledgement.
   */
  readonly after: number;
  /**
   * `away`: the task's own node is not connected, and would not get the new desired state anyway.
   */
  state: 'away' | 'waiting' | 'draining';
  /** The end of the wait for nodes, or 0 if that wait has not begun. */
  deadline: number;
  /** The end of the wait for open requests. */
  readonly requestsDeadline: number;
  isDrained: boolean;
  cancel: Cancel;
}

export interface StopGateOptions {
  readonly clock: Clock;
  /** Called when the task's stop may be sent to its node. */
  readonly released: (taskId: string, nodeId: string) => void;
  /** Whether the task has open requests to wait for. Call `recheck` when that may have changed. */
  readonly isBusy: (taskId: string) => boolean;
}

export interface StoppingTask {
  readonly taskId: string;
  readonly nodeId: string;
  readonly drainMs: number;
  /** The longest wait for open requests, from the start of the delay. */
  readonly requestsMs: number;
}

export interface DelayStart {
  /** The task's node has a session. */
  readonly connected: boolean;
  /**
   * Whether the connected nodes had been told that the task is a backend, and so got a withdrawal.
   * If not, each node that has yet to acknowledge its first records may have a route from an
   * earlier session.
   */
  readonly wasActive: boolean;
}

export class StopGate {
  readonly #options: StopGateOptions;
  readonly #delays = new Map<string, Delay>();
  /** The tasks that wait for nothing but their open requests. */
  readonly #busy = new Set<string>();
  /** The withdrawals that each node has not acknowledged, oldest first. */
  readonly #withdrawals = new Map<string, Withdrawal[]>();
  /** The number of unacknowledged withdrawals, by task. */
  readonly #counts = new Map<string, number>();
  /**
   * The nodes that may still have the routes of an earlier session, each with the number of its
   * registration; oldest first.
   */
  readonly #fresh = new Map<string, number>();
  #newestFresh = 0;
  #registrations = 0;

  constructor(options: StopGateOptions) {
    this.#options = options;
  }

  delays(taskId: string): boolean {
    return this.#delays.has(taskId);
  }

  /** Called by a new leader: these nodes will register with routes from an earlier leader. */
  expect(nodeIds: readonly string[]): void {
    for (const nodeId of nodeIds) this.#fresh.set(nodeId, Number.POSITIVE_INFINITY);
    this.#newestFresh = nodeIds.length > 0 ? Number.POSITIVE_INFINITY : 0;
  }

  /** Notes that the node has been sent the full records, and resumes the delays of its tasks. */
  registered(nodeId: string): void {
    this.#registrations += 1;
    this.#fresh.set(nodeId, this.#registrations);
    this.#newestFresh = Math.max(0, ...this.#fresh.values());
    this.#forgetWithdrawals(nodeId);
    for (const delay of this.#delays.values()) if (delay.state === 'away' && delay.nodeId === nodeId) this.#wait(delay);
  }

  /**
   * Called when a session ends. Suspends the delays of the node's tasks until it reconnects,
   * because other reconnecting nodes may still route to them.
   */
  left(nodeId: string): void {
    for (const delay of this.#delays.values()) {
      if (delay.nodeId !== nodeId) continue;
      delay.cancel();
      delay.state = 'away';
      this.#busy.delete(delay.taskId);
    }
    this.lost(nodeId);
  }

  /** Stops waiting for this node's acknowledgements. */
  lost(nodeId: string): void {
    this.#forgetWithdrawals(nodeId);
    this.#settled(nodeId);
  }

  withdrawn(withdrawal: Withdrawal): void {
    const { nodeId, taskIds } = withdrawal;
    const withdrawals = this.#withdrawals.getOrInsert(nodeId, []);
    withdrawals.push(withdrawal);
    for (const taskId of taskIds) this.#counts.set(taskId, (this.#counts.get(taskId) ?? 0) + 1);
    if (withdrawals.length > withdrawalsMax) this.#uncount(withdrawals.shift()?.taskIds ?? []);
  }

  /** Starts the delay, after the withdrawals were sent. */
  delay(task: StoppingTask, { connected, wasActive }: DelayStart): void {
    this.#delays.get(task.taskId)?.cancel();
    const start = { after: wasActive ? this.#registrations : 0, deadline: 0, isDrained: false, cancel: () => {} };
    const requestsDeadline = this.#options.clock.monotonic() + task.requestsMs;
    this.#busy.delete(task.taskId);
    const delay: Delay = { ...task, ...start, requestsDeadline, state: 'away' };
    this.#delays.set(task.taskId, delay);
    if (connected) this.#wait(delay);
  }

  /** Ends the task's delay, because the task may stop, is a backend again, or has ended. */
  release(taskId: string): void {
    const delay = this.#delays.get(taskId);
    if (delay === undefined) return;
    delay.cancel();
    this.#delays.delete(taskId);
    this.#busy.delete(taskId);
    this.#options.released(taskId, delay.nodeId);
  }

  acknowledged(nodeId: string, version: number): void {
    const withdrawals = this.#withdrawals.get(nodeId) ?? [];
    const done = withdrawals.filter((one) => one.version <= version);
    if (done.length === withdrawals.length) this.#withdrawals.delete(nodeId);
    else withdrawals.splice(0, done.length);
    for (const { taskIds } of done) this.#uncount(taskIds);
    this.#settled(nodeId);
  }

  recheck(): void {
    for (const taskId of this.#busy) if (!this.#options.isBusy(taskId)) this.release(taskId);
  }

  stop(): void {
    for (const delay of this.#delays.values()) delay.cancel();
    for (const map of [this.#delays, this.#busy, this.#withdrawals, this.#counts, this.#fresh]) map.clear();
    this.#newestFresh = 0;
  }

  #wait(delay: Delay): void {
    const { clock } = this.#options;
    delay.state = 'waiting';
    if (delay.deadline === 0) delay.deadline = clock.monotonic() + withdrawalLimitMs;
    delay.cancel = clock.timer(delay.deadline - clock.monotonic(), () => this.#drain(delay));
    this.#check(delay);
  }

  #forgetWithdrawals(nodeId: string): void {
    const withdrawals = this.#withdrawals.get(nodeId) ?? [];
    this.#withdrawals.delete(nodeId);
    for (const { taskIds } of withdrawals) this.#uncount(taskIds);
  }

  #uncount(taskIds: readonly string[]): void {
    for (const taskId of taskIds) {
      const left = (this.#counts.get(taskId) ?? 0) - 1;
      assert(left >= 0, `task ${taskId} is in ${left} withdrawals: it would stop while nodes route to it`);
      if (left > 0) {
        this.#counts.set(taskId, left);
        continue;
      }
      this.#counts.delete(taskId);
      const delay = this.#delays.get(taskId);
      if (delay !== undefined) this.#check(delay);
    }
  }

  /**
   * Notes that the node has no routes of an earlier session any more: it has the routes of this
   * session, or is gone.
   */
  #settled(nodeId: string): void {
    const at = this.#fresh.get(nodeId);
    this.#fresh.delete(nodeId);
    if (at !== this.#newestFresh) return;
    this.#newestFresh = Math.max(0, ...this.#fresh.values());
    if (this.#newestFresh === at) return;
    for (const delay of [...this.#delays.values()]) this.#check(delay);
  }

  #check(delay: Delay): void {
    if (delay.state === 'waiting' && !this.#isRouted(delay)) this.#drain(delay);
  }

  /** Whether some node may still have a route to the task. */
  #isRouted({ taskId, after }: Delay): boolean {
    return this.#counts.has(taskId) || this.#newestFresh > after;
  }

  #drain(delay: Delay): void {
    delay.cancel();
    delay.state = 'draining';
    if (delay.isDrained || delay.drainMs === 0) this.#awaitRequests(delay);
    else delay.cancel = this.#options.clock.timer(delay.drainMs, () => this.#endDrain(delay));
  }

  /** If a node reconnected during the drain, waits for it until the original deadline. */
  #endDrain(delay: Delay): void {
    delay.isDrained = true;
    if (this.#isRouted(delay) && this.#options.clock.monotonic() < delay.deadline) this.#wait(delay);
    else this.#awaitRequests(delay);
  }

  #awaitRequests(delay: Delay): void {
    const { clock, isBusy } = this.#options;
    const leftMs = delay.requestsDeadline - clock.monotonic();
    if (leftMs <= 0 || !isBusy(delay.taskId)) return this.release(delay.taskId);
    this.#busy.add(delay.taskId);
    delay.cancel = clock.timer(leftMs, () => this.release(delay.taskId));
  }
}
