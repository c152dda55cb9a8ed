/**
 * The open streams of peers, bounded per peer and in all, so that a faulty peer cannot open too
 * many.
 */
import type { NodeId } from '../../core/types.ts';

export class Callers<Call> {
  readonly #perPeer: number;
  readonly #peersMax: number;
  /** The streams of each peer, oldest first. */
  readonly #calls = new Map<NodeId, Set<Call>>();

  constructor(perPeer: number, peersMax: number) {
    this.#perPeer = perPeer;
    this.#peersMax = peersMax;
  }

  /** Registers a peer's stream. Returns false when too many other nodes have streams here. */
  enter(from: NodeId, call: Call): boolean {
    const calls = this.#calls.get(from);
    if (calls === undefined && this.#calls.size >= this.#peersMax) return false;
    if (calls === undefined) this.#calls.set(from, new Set([call]));
    else calls.add(call);
    return true;
  }

  /** Takes out the oldest streams of a node that has too many. */
  surplus(from: NodeId): readonly Call[] {
    const calls = [...(this.#calls.get(from) ?? [])];
    const surplus = calls.slice(0, Math.max(0, calls.length - this.#perPeer));
    for (const call of surplus) this.leave(call);
    return surplus;
  }

  leave(call: Call): void {
    for (const [from, calls] of this.#calls) {
      if (calls.delete(call) && calls.size === 0) this.#calls.delete(from);
    }
  }

  list(): readonly (readonly [from: NodeId, call: Call])[] {
    return [...this.#calls].flatMap(([from, calls]) => [...calls].map((call) => [from, call] as const));
  }

  takeAll(): readonly Call[] {
    const all = this.list().map(([, call]) => call);
    this.#calls.clear();
    return all;
  }
}
