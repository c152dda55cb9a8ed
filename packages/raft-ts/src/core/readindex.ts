/**
 * Reads that wait for a quorum [paper §8, thesis §6.4]. While reads wait, each broadcast of
 * heartbeats is a round with a number of its own, larger than all before it. An answer to round n
 * confirms the reads that were added before round n was sent. The host's tokens cannot take the
 * place of rounds: an answer to the first try of a read could then confirm its second try.
 */
import { must } from './errors.ts';
import type { Index, NodeId } from './types.ts';

export interface PendingRead {
  /** The follower that asked, or 0 for a read of this node. */
  readonly from: NodeId | 0;
  readonly token: number;
}

export interface IndexedRead extends PendingRead {
  readonly index: Index;
  /** The first round sent after the read was added. */
  readonly round: number;
}

export class ReadQueue {
  /** Reads that came before the leader had committed an entry of its own term. */
  #parked: PendingRead[] = [];
  /** The reads that wait for a quorum, ascending by round. */
  #waiting: IndexedRead[] = [];
  /** The newest round that each node has answered. */
  #acks = new Map<NodeId, number>();

  get size(): number {
    return this.#parked.length + this.#waiting.length;
  }

  /** Whether a read waits for a quorum. */
  get waiting(): boolean {
    return this.#waiting.length > 0;
  }

  park(read: PendingRead): void {
    this.#parked.push(read);
  }

  unpark(): readonly PendingRead[] {
    const parked = this.#parked;
    this.#parked = [];
    return parked;
  }

  add({ from, token }: PendingRead, index: Index, round: number): void {
    const last = this.#waiting.at(-1)?.round ?? 0;
    must(round >= last, `a read of round ${round} would follow one of round ${last}`);
    this.#waiting.push({ from, token, index, round });
  }

  acknowledge(id: NodeId, round: number): void {
    if (round > (this.#acks.get(id) ?? 0)) this.#acks.set(id, round);
  }

  acked(id: NodeId): number | undefined {
    return this.#acks.get(id);
  }

  /** Removes and returns the reads that `round` confirms. */
  confirm(round: number): readonly IndexedRead[] {
    const rest = this.#waiting.findIndex((read) => read.round > round);
    return this.#waiting.splice(0, rest < 0 ? this.#waiting.length : rest);
  }

  /** Removes and returns all reads, which this leader can no longer answer. */
  drain(): readonly PendingRead[] {
    const all = [...this.#parked, ...this.#waiting];
    this.#parked = [];
    this.#waiting = [];
    return all;
  }
}

interface Query {
  readonly token: number;
  readonly deadline: number;
}

/**
 * Reads for which a follower has asked its leader. Messages carry numbers that start at a random
 * value: an answer from before a restart must not match a new query.
 */
export class QueryList {
  #next: number;
  /** The open queries by the number in their message, in the order of their deadlines. */
  #queries = new Map<number, Query>();

  constructor(random: number) {
    this.#next = random * 2 ** 20 + 1;
  }

  get size(): number {
    return this.#queries.size;
  }

  add(token: number, deadline: number): number {
    const wire = this.#next;
    this.#next += 1;
    this.#queries.set(wire, { token, deadline });
    return wire;
  }

  take(wire: number): number | undefined {
    const query = this.#queries.get(wire);
    this.#queries.delete(wire);
    return query?.token;
  }

  expire(now: number): number[] {
    const tokens: number[] = [];
    for (const [wire, query] of this.#queries) {
      if (query.deadline > now) break;
      this.#queries.delete(wire);
      tokens.push(query.token);
    }
    return tokens;
  }

  drain(): number[] {
    const tokens = [...this.#queries.values()].map((query) => query.token);
    this.#queries.clear();
    return tokens;
  }
}
