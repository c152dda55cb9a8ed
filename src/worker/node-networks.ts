/**
 * Hands the managers' states to the network driver, one at a time: of those that wait, only the
 * newest is applied. It acknowledges the version that is in place, with what could not be done, and
 * again when that changes. A version that is not in place is not acknowledged: the managers would
 * stop a task that this node still sends connections to.
 */
import type { Clock } from '../lib/clock.ts';
import { messageOf } from '../lib/errors.ts';
import type { Log } from '../lib/log.ts';
import { Loop } from '../lib/loop.ts';
import { type AgentMessage, boundedProblems } from '../model/assignment.ts';
import type { NetworkSet, NetworkState } from '../model/network.ts';
import type { NetworkProblem } from '../model/objects.ts';
import type { ProblemSource } from './executor/port.ts';
import type { NetworkStateDriver } from './network/network-driver.ts';
import { NetworkInbox } from './network-inbox.ts';

export interface NodeNetworksOptions {
  /** Absent: there is nothing to apply, and every state is in place. */
  readonly driver: NetworkStateDriver | undefined;
  /** Other problems of this node, which go with those of its networks. */
  readonly others?: readonly ProblemSource[];
  readonly clock: Clock;
  readonly log: Log;
  readonly send: (message: AgentMessage) => void;
}

/** A state whose `apply` threw is tried again after this. */
const retryMs = 1_000;

export class NodeNetworks {
  readonly #options: NodeNetworksOptions;
  readonly #inbox = new NetworkInbox();
  readonly #loop: Loop;
  /**
   * Versions count within a session: one of an earlier session must not be acknowledged in this.
   */
  #session = 0;
  #waiting = false;
  /** The last state of this session, in place or not. */
  #handedOver: NetworkState | undefined;
  /** The last version of this session that was in place. */
  #applied = 0;
  #stopped = false;
  #problems: readonly NetworkProblem[] = [];

  constructor(options: NodeNetworksOptions) {
    this.#options = options;
    this.#loop = new Loop(
      options.clock,
      () => this.#apply(),
      (error) => this.#failed(error),
    );
    options.driver?.onProblems((problems) => this.#acknowledge(problems));
    for (const other of options.others ?? []) other.onProblems(() => this.#acknowledge(this.#problems));
  }

  /** A new session begins, with a full set. */
  reset(): void {
    this.#session += 1;
    this.#handedOver = undefined;
    this.#applied = 0;
    this.#inbox.reset();
    this.#waiting = false;
  }

  /** False: something is missing. */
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
    if (this.#applied === 0 || this.#stopped) return; // nothing of this session is in place
    const others = (this.#options.others ?? []).flatMap((other) => other.problems());
    this.#options.send({
      kind: 'networkAck',
      version: this.#applied,
      problems: boundedProblems([...this.#inbox.problems(), ...problems, ...others]),
    });
  }
}
