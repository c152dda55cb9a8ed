import type { NodeId } from '../core/types.ts';
import type { Settings } from './options.ts';

type Options = Pick<Settings<never>, 'runtime' | 'electionTicks' | 'tickMs'>;

/** The time of the last message from each peer. */
export class Contacts {
  readonly #options: Options;
  readonly #lastMs = new Map<NodeId, number>();

  constructor(options: Options) {
    this.#options = options;
  }

  heardFrom(id: NodeId): void {
    this.#lastMs.set(id, this.#options.runtime.now());
  }

  /**
   * Whether the peer was heard within two election timeouts, which is the longest that a leader
   * tolerates a silent peer.
   */
  isReachable(id: NodeId): boolean {
    const { runtime, electionTicks, tickMs } = this.#options;
    const lastMs = this.#lastMs.get(id) ?? Number.NEGATIVE_INFINITY;
    return runtime.now() - lastMs <= 2 * electionTicks * tickMs;
  }

  forgetAllBut(peers: ReadonlyMap<NodeId, unknown>): void {
    for (const id of this.#lastMs.keys()) if (!peers.has(id)) this.#lastMs.delete(id);
  }
}
