/**
 * Messages received since the last turn. Raft repairs the loss of a message, so the queue is
 * bounded.
 */
import { approximateSize } from '../codec/message.ts';
import type { Message } from '../core/types.ts';
import type { Metrics } from './metrics.ts';
import type { Settings } from './options.ts';

type Limits = Pick<Settings<never>, 'id' | 'bounds'>;

export class Inbox {
  readonly #limits: Limits;
  readonly #metrics: Metrics;
  #messages: Message[] = [];
  #bytes = 0;

  constructor(limits: Limits, metrics: Metrics) {
    this.#limits = limits;
    this.#metrics = metrics;
  }

  get size(): number {
    return this.#messages.length;
  }

  push(messages: readonly Message[]): void {
    const { bounds } = this.#limits;
    for (const message of messages) {
      const isFull = this.#messages.length >= bounds.maxInboxMessages || this.#bytes >= bounds.maxInboxBytes;
      if (isFull || !this.#isForUs(message)) {
        this.#metrics.messagesDropped += 1;
        continue;
      }
      this.#metrics.messagesIn[message.type] += 1;
      this.#messages.push(message);
      this.#bytes += approximateSize(message);
    }
  }

  take(): readonly Message[] {
    const messages = this.#messages;
    if (messages.length === 0) return messages;
    this.#messages = [];
    this.#bytes = 0;
    return messages;
  }

  /**
   * Whether a message belongs in the inbox. Snapshot messages do not: they come with their bytes,
   * through the `SnapshotReceiver`.
   */
  #isForUs({ to, from, type }: Message): boolean {
    return to === this.#limits.id && from !== to && type !== 'snapshot';
  }
}
