/**
 * Passes network states to the driver one at a time, skipping to the newest. Acknowledges the
 * applied version with its problems, and again when they change. Never acknowledges an unapplied
 * version: the managers would stop a task that this node still routes to.
 */
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { Signal } from '../../lib/signal.ts';
import { type AgentMessage, boundedProblems } from '../../model/messages/assignment.ts';
import type { NetworkSet, NetworkState } from '../../model/networks/network.ts';
import type { NetworkProblem } from '../../model/objects.ts';
import { busyTasksMax } from '../../model/routes/proxy.ts';
import type { ProblemSource } from '../executor/port.ts';
import type { NetworkStateDriver } from '../network/network-driver.ts';
import { NetworkInbox } from './network-inbox.ts';

export interface NodeNetworksOptions {
  /** Absent: every state counts as applied at once. */
  readonly driver: NetworkStateDriver | undefined;
  /** Problems of disks and log servers, reported together with the network problems. */
  readonly others?: readonly ProblemSource[];
  readonly clock: Clock;
  readonly log: Log;
  readonly send: (message: AgentMessage) => void;
}

/** The networks of this node as it last applied them. */
export interface AppliedNetworks {
  readonly state: NetworkState;
  readonly problems: readonly NetworkProblem[];
}

/** A state whose `apply` threw is tried again after this. */
const retryMs = 1_000;
/**
 * The version in a `networkAck` that only reports problems, and acknowledges nothing. The leader
 * ignores this version, but refuses 0.
 */
export const noVersion = Number.MAX_SAFE_INTEGER;

export class NodeNetworks {
  /** Fires when `latest` has other services. */
  readonly changed = new Signal();
  readonly #options: NodeNetworksOptions;
  readonly #inbox = new NetworkInbox();
  readonly #loop: Loop;
  /**
   * Counts the sessions. Versions are per session, so those of an earlier session must not be
   * acknowledged.
   */
  #session = 0;
  #waiting = false;
  /** The last state passed to the driver in this session, applied or not. */
  #handedOver: NetworkState | undefined;
  /** The last version applied in this session. */
  #applied = noVersion;
  #stopped = false;
  #problems: readonly NetworkProblem[] = [];
  #latest: AppliedNetworks | undefined;

  constructor(options: NodeNetworksOptions) {
    this.#options = options;
    this.#loop = new Loop(
      options.clock,
      () => this.#apply(),
      (error) => this.#failed(error),
    );
    options.driver?.onProblems((problems) => this.#acknowledge(problems));
    options.driver?.routeProxy?.onBusyTasks(() => this.#acknowledge(this.#problems));
    for (const other of options.others ?? []) other.onProblems(() => this.#acknowledge(this.#problems));
  }

  /**
   * The networks as last applied, even in an earlier session. Undefined until the driver has had a
   * state.
   */
  get latest(): AppliedNetworks | undefined {
    return this.#latest;
  }

  /** Prepares for a new session, which begins with a full set. */
  reset(): void {
    this.#session += 1;
    this.#handedOver = undefined;
    this.#applied = noVersion;
    this.#inbox.reset();
    this.#waiting = false;
    // A disk that hangs can hold up the driver, so the report of that disk must not wait for the
    // driver.
    if (this.#options.others?.some((other) => other.problems().length > 0)) this.#acknowledge(this.#problems);
  }

  /** Adds one part of a network set. Returns false on a gap. */
  add(part: NetworkSet): boolean {
    const outcome = this.#inbox.add(part);
    if (outcome === 'applied') this.#take();
    return outcome !== 'gap';
  }

  stop(): Promise<void> {
    this.#stopped = true;
    return this.#loop.stop();
  }

  #take(): void {
    this.#waiting = true;
    this.#loop.trigger();
  }

  async #apply(): Promise<void> {
    const state = this.#inbox.state();
    if (!this.#waiting || this.#stopped || state === undefined) return;
    this.#waiting = false;
    const session = this.#session;
    const problems = (await this.#options.driver?.apply(state)) ?? [];
    if (session !== this.#session || this.#stopped) return;
    this.#handedOver = state;
    this.#acknowledge(problems);
  }

  #failed(error: unknown): void {
    const { clock, log } = this.#options;
    log.error('applying the state of the networks', { reason: messageOf(error) });
    clock.timer(retryMs, () => this.#take());
  }

  #isInPlace(state: NetworkState): boolean {
    const { driver } = this.#options;
    return driver?.inPlace === undefined || driver.inPlace() === state;
  }

  #acknowledge(problems: readonly NetworkProblem[]): void {
    this.#problems = problems;
    if (this.#handedOver !== undefined && this.#isInPlace(this.#handedOver)) this.#applied = this.#handedOver.version;
    const others = (this.#options.others ?? []).flatMap((other) => other.problems());
    const all = boundedProblems([...this.#inbox.problems(), ...problems, ...others]);
    const state = this.#handedOver ?? this.#latest?.state;
    const before = this.#latest?.state.services;
    this.#latest = state && { state, problems: all };
    if (state?.services !== before) this.changed.notify();
    const busyTasks = this.#options.driver?.routeProxy?.busyTasks().slice(0, busyTasksMax) ?? [];
    const busy = busyTasks.length === 0 ? {} : { busyTasks };
    // The tunnel is reported only once the driver has a state of this session. A state from its
    // disk or from an earlier leader answers no order of this leader.
    const tunnel = defined({ tunnel: this.#handedOver && this.#options.driver?.tunnel?.report() });
    if (!this.#stopped)
      this.#options.send({ kind: 'networkAck', version: this.#applied, problems: all, ...busy, ...tunnel });
  }
}
