import { assert } from '../../lib/assert.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { ClusterView } from '../../model/view.ts';
import type { DispatcherLimits } from './limits.ts';
import type { Session } from './session.ts';

export interface AdmissionOptions {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly limits: DispatcherLimits;
}

interface Bucket {
  readonly credit: number;
  readonly at: number;
}

/**
 * Admission control for sessions: limits unregistered streams and each node's registration rate.
 */
export class Admission {
  readonly #options: AdmissionOptions;
  /** Streams that have not sent their hello yet. */
  readonly #waiting = new Set<Session>();
  /** By node: how many of its streams have not sent their hello yet. */
  readonly #waitingOf = new Map<string, number>();
  readonly #credits = new Map<string, Bucket>();
  /**
   * Reports have buckets of their own, because a report follows each hello, and the hello may have
   * taken the last token.
   */
  readonly #reportCredits = new Map<string, Bucket>();

  constructor(options: AdmissionOptions) {
    this.#options = options;
  }

  /** Returns the reason why the node cannot have a session now, if there is one. */
  refusal(nodeId: string): ClusterError | undefined {
    const { view, limits } = this.#options;
    if (view.get('node', nodeId) === undefined) return new ClusterError('not_found', `node ${nodeId} not found`);
    if (this.#waiting.size >= limits.unregisteredMax)
      return new ClusterError('exhausted', 'too many agents are registering');
    if ((this.#waitingOf.get(nodeId) ?? 0) >= limits.unregisteredPerNodeMax)
      return new ClusterError('exhausted', `node ${nodeId} opens too many sessions`);
    return undefined;
  }

  /** Lists the streams that have not sent their hello yet. */
  waiting(): Iterable<Session> {
    return this.#waiting;
  }

  opened(session: Session): void {
    if (!session.open) return;
    this.#waiting.add(session);
    this.#waitingOf.set(session.nodeId, (this.#waitingOf.get(session.nodeId) ?? 0) + 1);
  }

  /** Stops counting a session as waiting, because it has sent its hello or is closed. */
  settled(session: Session): void {
    if (!this.#waiting.delete(session)) return;
    const { nodeId } = session;
    const left = (this.#waitingOf.get(nodeId) ?? 0) - 1;
    assert(left >= 0, `node ${nodeId} has ${left} streams that wait for their hello`);
    if (left > 0) this.#waitingOf.set(nodeId, left);
    else this.#waitingOf.delete(nodeId);
  }

  /** Takes one token from the node's bucket. Errors: `exhausted`. */
  charge(nodeId: string): void {
    if (!this.#take(this.#credits, nodeId)) throw new ClusterError('exhausted', `node ${nodeId} registers too often`);
  }

  /** Takes a token for a report of volumes or images. False: the report has to wait. */
  admitsReport(nodeId: string): boolean {
    return this.#take(this.#reportCredits, nodeId);
  }

  #take(buckets: Map<string, Bucket>, nodeId: string): boolean {
    const { registrationBurst, registrationMs } = this.#options.limits;
    const now = this.#options.clock.monotonic();
    const before = buckets.get(nodeId) ?? { credit: registrationBurst, at: now };
    const credit = Math.min(registrationBurst, before.credit + (now - before.at) / registrationMs);
    if (credit < 1) return false;
    buckets.set(nodeId, { credit: credit - 1, at: now });
    return true;
  }

  forget(nodeId: string): void {
    this.#credits.delete(nodeId);
    this.#reportCredits.delete(nodeId);
  }
}
