/**
 * Sends notifications of problems, and pings a monitor. The notifier runs on every manager: the
 * leader reports the cluster's problems, and any other manager reports only that it has no leader.
 * Nothing in the cluster waits for the notifier.
 */

import { Backoff } from '../../lib/backoff.ts';
import type { Clock } from '../../lib/clock.ts';
import { sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { NotifyStatus } from '../../model/cluster/cluster.ts';
import { getReceiverUrl, type Receiver } from '../../model/cluster/notify.ts';
import type { Problem } from '../../model/problem.ts';
import { type Subject } from '../../model/problem.ts';
import { about, type ClusterFacts, factsOf, hasLeader } from '../../problems/facts.ts';
import { problemsOf } from '../../problems/index.ts';
import { noLeader } from '../../problems/managers.ts';
import { getHostname } from '../../tasks/name.ts';
import type { Consensus } from '../consensus.ts';
import type { Internet } from '../internet.ts';
import type { Store } from '../store/port.ts';
import type { Notification, Observation, PendingChanges } from './decide.ts';
import { decideNotification, isEmpty } from './decide.ts';
import { type Failure, send } from './send.ts';
import { formatMessage, sign } from './text.ts';

const lookMs = 5_000;
/**
 * How often the leader looks for problems while the cluster rests. While nothing changes, only the
 * passing of time can bring a problem.
 */
const restingLookMs = 20_000;
const pingMs = 60_000;
const retry = { firstMs: 10_000, maxMs: 5 * 60_000 };

type Sent = Pick<NotifyStatus, 'notices' | 'missed'>;

export interface NotifierOptions {
  readonly nodeId: string;
  readonly store: Store;
  readonly consensus: Pick<Consensus, 'isLeader' | 'members' | 'readBarrier'>;
  readonly internet: Internet;
  readonly clock: Clock;
  readonly log: Log;
}

export class Notifier {
  readonly #options: NotifierOptions;
  readonly #stopped = new AbortController();
  readonly #backoff = new Backoff(retry);
  /** No message goes to this URL before this monotonic time. */
  #pause: { readonly url: string; readonly until: number } | undefined;
  /**
   * What this manager has sent about its own problems. It is kept in memory, because without a
   * leader nothing can be stored.
   */
  #ownSent: Sent = { notices: {} };
  #ownPending: PendingChanges = new Map();
  #pending: PendingChanges = new Map();
  /** The inputs of the leader's last list of problems, and the monotonic time of that list. */
  #lastLook: { readonly inputs: string; readonly at: number } | undefined;
  /**
   * What this leader has sent and could not store, so that it repeats no message and delays no
   * other. It counts while the stored notices are those in `over`.
   */
  #unstored: { readonly over: string; readonly status: NotifyStatus } | undefined;
  #pingAt = 0;

  constructor(options: NotifierOptions) {
    this.#options = options;
  }

  start(): void {
    void this.#repeat(() => this.#checkProblems());
    void this.#repeat(() => this.#ping());
  }

  stop(): void {
    this.#stopped.abort();
  }

  /**
   * Sends a test to each receiver, and returns the receivers that have accepted it. Only the leader
   * calls this. Errors: `failed_precondition`.
   */
  async test(): Promise<readonly Receiver[]> {
    const { store, nodeId } = this.#options;
    const receivers = (['notify', 'notifyPing'] as const).filter((one) => getReceiverUrl(store.view, one));
    if (receivers.length === 0)
      throw new ClusterError('failed_precondition', 'no receiver is set: use "tscluster update --notify SECRET"');
    const text = sign(getHostname(store.view, nodeId), 'this is a test');
    this.#backoff.reset(); // failed tests must not lengthen the wait of real messages
    const failures = await Promise.all(receivers.map((one) => this.#send(one, one === 'notify' ? text : undefined)));
    const refusals: string[] = [];
    for (const [at, receiver] of receivers.entries()) {
      await this.#record(receiver, failures[at]);
      if (failures[at])
        refusals.push(`the ${receiver === 'notify' ? 'message' : 'ping'} was not delivered: ${failures[at].reason}`);
    }
    if (refusals.length > 0) throw new ClusterError('failed_precondition', refusals.join('; '));
    return receivers;
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    const { clock, log } = this.#options;
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      try {
        await sleep(clock, lookMs, signal);
        await step();
      } catch (error) {
        // The loss of leadership ends a step with a `ClusterError`, and the next leader goes on.
        // Any other error is a bug.
        if (!signal.aborted && !(error instanceof ClusterError))
          log.error('telling of problems', { error: messageOf(error) });
      }
    }
  }

  async #checkProblems(): Promise<void> {
    const { store, consensus, clock, nodeId } = this.#options;
    const { view } = store;
    const isSet = getReceiverUrl(view, 'notify') !== undefined;
    if (!isSet || !consensus.isLeader()) [this.#pending, this.#lastLook] = [new Map(), undefined];
    if (!isSet) return;
    const backend = { view, members: () => consensus.members() };
    const facts = factsOf(backend, { nodeId, hostname: getHostname(view, nodeId) }, clock.now());
    if (consensus.isLeader()) await this.#checkCluster(facts);
    // A manager without a leader speaks only for itself: it may be cut off from managers that have
    // one.
    const self: Subject = { kind: 'node', id: nodeId, name: facts.manager };
    await this.#notifyOfOwn(hasLeader(facts) ? [] : about(self, [noLeader(facts)]));
  }

  /**
   * Lists the cluster's problems and notifies of them. While the cluster rests this is done less
   * often, because the listing is most of the work of an idle leader.
   */
  async #checkCluster(facts: ClusterFacts): Promise<void> {
    const last = this.#lastLook;
    const look = { inputs: JSON.stringify([facts.view.version, facts.members]), at: this.#options.clock.monotonic() };
    const isResting = last?.inputs === look.inputs && this.#pending.size === 0;
    if (isResting && look.at - last.at < restingLookMs) return;
    this.#lastLook = look;
    // A message about failing messages could only arrive when it is no longer true.
    const problems = problemsOf(facts).filter(({ code }) => code !== 'notify-failing');
    // A change may date from the last look before the rest. Its age counts from that look, so that
    // the rest delays no message.
    await this.#notify(problems, isResting ? last.at : look.at);
  }

  /** Notifies of this manager's own problems. What was sent is kept only in memory. */
  async #notifyOfOwn(problems: readonly Problem[]): Promise<void> {
    const monotonic = this.#options.clock.monotonic();
    const notification = this.#decide(problems, this.#ownSent, { pending: this.#ownPending, monotonic });
    this.#ownPending = notification.pending;
    if (isEmpty(notification)) return;
    const isDelivered = !this.#isPaused && (await this.#post(notification)) === undefined;
    this.#ownSent = isDelivered ? notification.delivered : { ...this.#ownSent, missed: notification.undelivered };
  }

  /** Notifies of the cluster's problems as of the time `monotonic`, and stores what was sent. */
  async #notify(problems: readonly Problem[], monotonic: number): Promise<void> {
    const stored = this.#options.store.view.cluster()?.notified;
    const over = JSON.stringify(stored?.notices ?? {});
    if (this.#unstored?.over !== over) this.#unstored = undefined;
    const { notices = {}, missed = {}, failures } = this.#unstored?.status ?? stored ?? {};
    const notification = this.#decide(problems, { notices, missed }, { pending: this.#pending, monotonic });
    this.#pending = notification.pending;
    const hasMissed = Object.keys(notification.undelivered).length > Object.keys(missed).length;
    const lost = hasMissed ? { missed: notification.undelivered } : undefined;
    // During the pause after a failure, missed problems are stored, because a problem may come and
    // go between two tries.
    if (this.#isPaused) return lost && this.#store((last) => ({ ...last, ...lost }));
    // After a failure even an empty message is sent: only a message shows that the receiver works,
    // and the pings wait for that.
    if (!isEmpty(notification) || failures?.notify) {
      if (!(await this.#leads())) return;
      const failure = await this.#post(notification);
      if (failure !== undefined) return this.#record('notify', failure, lost);
    } else if (!notification.hasEased && this.#unstored === undefined) return;
    this.#unstored = { over, status: { ...notification.delivered, failures: {} } };
    await this.#record('notify', undefined, notification.delivered);
    this.#unstored = undefined;
  }

  async #ping(): Promise<void> {
    const { store, clock } = this.#options;
    const { view } = store;
    if (clock.monotonic() < this.#pingAt || getReceiverUrl(view, 'notifyPing') === undefined) return;
    // No ping goes out while messages fail: the missing pings are then the only way left to raise
    // an alarm.
    if (getReceiverUrl(view, 'notify') !== undefined && view.cluster()?.notified?.failures.notify) return;
    if (!(await this.#leads())) return;
    this.#pingAt = clock.monotonic() + pingMs - lookMs / 2;
    await this.#record('notifyPing', await this.#send('notifyPing'));
  }

  /** Whether this manager leads, as a majority confirms. */
  async #leads(): Promise<boolean> {
    const { consensus } = this.#options;
    if (consensus.isLeader()) await consensus.readBarrier();
    return consensus.isLeader() && !this.#stopped.signal.aborted;
  }

  #decide(
    problems: readonly Problem[],
    { notices, missed = {} }: Sent,
    ages: Pick<Observation, 'pending' | 'monotonic'>,
  ): Notification {
    return decideNotification({ problems, notices, missed, ...ages, now: this.#options.clock.now() });
  }

  #wait(delayMs: number): void {
    const { store, clock } = this.#options;
    this.#pause = { url: getReceiverUrl(store.view, 'notify') ?? '', until: clock.monotonic() + delayMs };
  }

  get #isPaused(): boolean {
    const { store, clock } = this.#options;
    const { url, until = 0 } = this.#pause ?? {};
    return url === getReceiverUrl(store.view, 'notify') && clock.monotonic() < until;
  }

  #post(notification: Notification): Promise<Failure | undefined> {
    const { store, nodeId } = this.#options;
    return this.#send('notify', formatMessage(getHostname(store.view, nodeId), notification));
  }

  async #send(receiver: Receiver, text?: string): Promise<Failure | undefined> {
    const { store, internet, clock, log } = this.#options;
    const failure = await send(internet, clock, getReceiverUrl(store.view, receiver) ?? '', text);
    if (failure !== undefined) log.warn('a notification was not delivered', { receiver, reason: failure.reason });
    if (receiver === 'notifyPing') return failure;
    if (failure === undefined) this.#backoff.reset();
    this.#wait(
      failure === undefined ? 0 : Math.max(this.#backoff.nextMs(), Math.min(failure.retryAfterMs, retry.maxMs)),
    );
    return failure;
  }

  #record(receiver: Receiver, failure: Failure | undefined, sent?: Partial<Sent>): Promise<void> {
    const reason = failure?.reason ?? '';
    return this.#store((last) =>
      sent === undefined && reason === (last.failures[receiver] ?? '')
        ? last
        : { ...last, ...sent, failures: { ...last.failures, [receiver]: reason } },
    );
  }

  async #store(change: (last: NotifyStatus) => NotifyStatus): Promise<void> {
    await this.#options.store.transact((tx) => {
      const cluster = tx.cluster();
      const last = cluster?.notified ?? { notices: {}, failures: {} };
      const notified = change(last);
      if (cluster !== undefined && notified !== last) tx.update('cluster', { ...cluster, notified });
    });
  }
}
