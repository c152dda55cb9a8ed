/**
 * The messages of one turn leave in one batch per peer. Two kinds of append wait for up to
 * `commitDelayMs`, because no proposal depends on them and they would delay the next one:
 * - An append without entries carries only a commit index. The next append carries it as well.
 * - Entries for a peer that the last commit did not need join an append that already waits. So in a
 *   stream of proposals the quickest quorum gets each entry at once, and the others get batches. If
 *   a member of that quorum stalls, the batch makes the commit, and the two peers change places.
 *   After each heartbeat one entry goes to all, so that a slow member loses its place, too.
 *
 * To the core this is a slow network, so safety does not depend on it.
 */
import { payloadBytes } from '../core/replication.ts';
import type { Append, Index, Message, NodeId } from '../core/types.ts';
import type { Metrics } from './metrics.ts';
import type { Settings } from './options.ts';

type Options = Pick<Settings<never>, 'runtime' | 'transport' | 'commitDelayMs'> & {
  readonly limits: { readonly maxMessageBytes: number };
};

interface Waiting {
  readonly append: Append;
  /** Of the payloads of its entries. */
  readonly bytes: number;
  readonly dueMs: number;
  /** Whether a quorum formed without this peer when `append.commit` was committed. */
  readonly isSpare: boolean;
}

export class Mail {
  readonly #options: Options;
  readonly #metrics: Metrics;
  readonly #matchOf: (peer: NodeId) => Index;
  #outgoing = new Map<NodeId, Message[]>();
  readonly #waiting = new Map<NodeId, Waiting>();
  /** The peers that get their next entries at once. */
  readonly #racing = new Set<NodeId>();
  #cancel: (() => void) | undefined;

  /** `matchOf` gives the last index that a peer has acknowledged. */
  constructor(options: Options, metrics: Metrics, matchOf: (peer: NodeId) => Index) {
    this.#options = options;
    this.#metrics = metrics;
    this.#matchOf = matchOf;
  }

  post(message: Message): void {
    if (message.type === 'append' && this.#options.commitDelayMs > 0) return this.#postAppend(message);
    // What waits can travel along, and a follower that reads needs it.
    this.#release(message.to);
    if (message.type === 'heartbeat') this.#racing.add(message.to);
    this.#add(message);
  }

  /** Hands the turn's messages to the transport. */
  flush(): void {
    if (this.#outgoing.size === 0) return;
    const batches = this.#outgoing;
    this.#outgoing = new Map();
    for (const [to, batch] of batches) {
      for (const { type } of batch) this.#metrics.messagesOut[type] += 1;
      this.#options.transport.send(to, batch);
    }
  }

  /** Also sends the delayed appends, because this may be the last chance to reach a peer. */
  flushAll(): void {
    for (const to of this.#waiting.keys()) this.#release(to);
    this.#racing.clear();
    this.flush();
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#waiting.clear();
    this.#outgoing.clear();
  }

  #postAppend(message: Append): void {
    const { commitDelayMs, limits, runtime } = this.#options;
    const { to, commit } = message;
    const bytes = payloadBytes(message.entries);
    if (!canJoin(this.#waiting.get(to), message, limits.maxMessageBytes - bytes)) this.#release(to);
    const waiting = this.#waiting.get(to);
    const append = waiting === undefined ? message : joined(waiting.append, message);
    // An acknowledgement that arrives after the commit does not make a peer one of the quickest.
    const isSpare = waiting?.append.commit === commit ? waiting.isSpare : this.#matchOf(to) < commit;
    if (append.entries.length > 0 && (this.#racing.delete(to) || !isSpare || waiting === undefined)) {
      this.#waiting.delete(to);
      return this.#add(append);
    }
    const dueMs = waiting?.dueMs ?? runtime.now() + commitDelayMs;
    this.#waiting.set(to, { append, bytes: bytes + (waiting?.bytes ?? 0), dueMs, isSpare });
    this.#cancel ??= runtime.setTimer(commitDelayMs, this.#onTimer);
  }

  /** One timer serves many commits, because a new one for each would slow every write down. */
  readonly #onTimer = (): void => {
    const { runtime } = this.#options;
    const nowMs = runtime.now();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const [to, { dueMs }] of this.#waiting) {
      if (dueMs - nowMs < 1) this.#release(to);
      else nextMs = Math.min(nextMs, dueMs);
    }
    this.#cancel = this.#waiting.size > 0 ? runtime.setTimer(nextMs - nowMs, this.#onTimer) : undefined;
    this.flush();
  };

  #release(to: NodeId): void {
    const waiting = this.#waiting.get(to);
    if (waiting === undefined) return;
    this.#waiting.delete(to);
    this.#add(waiting.append);
  }

  #add(message: Message): void {
    const batch = this.#outgoing.get(message.to);
    if (batch === undefined) this.#outgoing.set(message.to, [message]);
    else batch.push(message);
  }
}

/** Whether the leader could have sent both as one append. `bytesMax` is the room for what waits. */
function canJoin(waiting: Waiting | undefined, later: Append, bytesMax: number): boolean {
  if (waiting === undefined) return false;
  const { term, epoch, prev, entries } = waiting.append;
  const follows = later.term === term && later.epoch === epoch && later.prev.index === prev.index + entries.length;
  return follows && (entries.length === 0 || waiting.bytes <= bytesMax);
}

function joined(earlier: Append, later: Append): Append {
  if (earlier.entries.length === 0) return later;
  const { from, to, term, commit, epoch } = later;
  const entries = earlier.entries.concat(later.entries);
  return { type: 'append', from, to, term, prev: earlier.prev, entries, commit, epoch };
}
