/**
 * The messages of one turn leave in one batch per peer. An append without entries carries only a
 * commit index, so it waits briefly for a later append to the same peer. Followers do not need the
 * commit index at once, and extra messages would delay the next proposal.
 */
import type { Append, Message, NodeId } from '../core/types.ts';
import type { Metrics } from './metrics.ts';
import type { Settings } from './options.ts';

type Options = Pick<Settings<never>, 'runtime' | 'transport' | 'commitDelayMs'>;

export class Outbox {
  readonly #options: Options;
  readonly #metrics: Metrics;
  #outgoing = new Map<NodeId, Message[]>();
  /** The newest append without entries for each peer. */
  readonly #waiting = new Map<NodeId, Append>();
  /** When the waiting appends are sent if no later append has come. */
  #dueMs: number | undefined;
  #cancel: (() => void) | undefined;

  constructor(options: Options, metrics: Metrics) {
    this.#options = options;
    this.#metrics = metrics;
  }

  post(message: Message): void {
    if (message.type === 'append') this.#postAppend(message);
    else this.#add(message);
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

  /**
   * Sends all messages including the delayed appends, because this may be the last chance to reach
   * a peer.
   */
  flushAll(): void {
    this.#stopTimer();
    for (const message of this.#waiting.values()) this.#add(message);
    this.#waiting.clear();
    this.flush();
  }

  clear(): void {
    this.#stopTimer();
    this.#waiting.clear();
    this.#outgoing.clear();
  }

  #postAppend(message: Append): void {
    const waiting = this.#waiting.get(message.to);
    if (waiting !== undefined) {
      this.#waiting.delete(message.to);
      if (!supersedes(message, waiting)) this.#add(waiting);
      if (message.entries.length > 0 && this.#waiting.size === 0) this.#dueMs = undefined;
    }
    const { commitDelayMs, runtime } = this.#options;
    if (message.entries.length > 0 || commitDelayMs === 0) return this.#add(message);
    this.#waiting.set(message.to, message);
    this.#dueMs ??= runtime.now() + commitDelayMs;
    this.#cancel ??= runtime.setTimer(commitDelayMs, this.#onTimer);
  }

  /**
   * Sends the delayed appends once they are due. One timer serves many commits, because a new one
   * for each would slow every write down.
   */
  readonly #onTimer = (): void => {
    this.#cancel = undefined;
    if (this.#dueMs === undefined) return;
    const { runtime } = this.#options;
    const leftMs = this.#dueMs - runtime.now();
    if (leftMs >= 1) this.#cancel = runtime.setTimer(leftMs, this.#onTimer);
    else this.flushAll();
  };

  #stopTimer(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#dueMs = undefined;
  }

  #add(message: Message): void {
    this.#outgoing.getOrInsert(message.to, []).push(message);
  }
}

/**
 * Whether `later` makes `earlier` redundant, both when the follower accepts it and when it rejects
 * it.
 */
function supersedes(later: Append, earlier: Append): boolean {
  const isSameSender = later.term === earlier.term && later.epoch === earlier.epoch;
  return isSameSender && later.commit >= earlier.commit && later.prev.index >= earlier.prev.index;
}
