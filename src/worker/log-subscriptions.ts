import type { Clock } from '../lib/clock.ts';
import { isKind, messageOf } from '../lib/errors.ts';
import { Signal } from '../lib/signal.ts';
import { type AgentMessage, type LogLine, type LogQuery, logMessageBytesMax, logWindow } from '../model/assignment.ts';
import type { Executor } from './executor/port.ts';

export interface LogSubscriptionsOptions {
  readonly executor: Pick<Executor, 'logs'>;
  readonly clock: Clock;
  readonly send: (message: AgentMessage) => boolean;
}

/** Requests served at a time; more are refused. */
const subscriptionsMax = 200;

/** Answers the managers' requests for log lines, no faster than they are read. */
export class LogSubscriptions {
  readonly #options: LogSubscriptionsOptions;
  readonly #open = new Map<string, Subscription>();

  constructor(options: LogSubscriptionsOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#open.size;
  }

  open(id: string, taskIds: readonly string[], query: LogQuery): void {
    if (this.#open.has(id)) return;
    if (this.#open.size >= subscriptionsMax) {
      this.#options.send({ kind: 'logEnd', subscription: id, error: 'too many log requests on the node' });
      return;
    }
    const subscription = new Subscription(id, this.#options);
    this.#open.set(id, subscription);
    void subscription.run(taskIds, query).then(() => {
      if (this.#open.get(id) === subscription) this.#open.delete(id);
    });
  }

  acknowledged(id: string, messages: number): void {
    this.#open.get(id)?.acknowledged(messages);
  }

  close(id: string): void {
    this.#open.get(id)?.stop();
    this.#open.delete(id);
  }

  closeAll(): void {
    for (const id of [...this.#open.keys()]) this.close(id);
  }
}

class Subscription {
  readonly #id: string;
  readonly #options: LogSubscriptionsOptions;
  readonly #stopping = new AbortController();
  /** The reader took messages, or lines were sent. */
  readonly #progress = new Signal();
  #lines: LogLine[] = [];
  #bytes = 0;
  #unread = 0;
  #flushing = false;

  constructor(id: string, options: LogSubscriptionsOptions) {
    this.#id = id;
    this.#options = options;
  }

  stop(): void {
    this.#stopping.abort();
  }

  acknowledged(messages: number): void {
    this.#unread = Math.max(0, this.#unread - messages);
    this.#flushSoon();
    this.#progress.notify();
  }

  async run(taskIds: readonly string[], query: LogQuery): Promise<void> {
    const results = await Promise.allSettled(taskIds.map((taskId) => this.#read(taskId, query)));
    const { signal } = this.#stopping;
    try {
      await this.#progress.until(() => this.#flush(), signal);
    } catch {
      return; // closed by the reader
    }
    // A task that is not here was removed with its log, or never had a container.
    const failed = results
      .filter((result) => result.status === 'rejected')
      .find(({ reason }) => !isKind(reason, 'not_found'));
    this.#options.send({
      kind: 'logEnd',
      subscription: this.#id,
      error: failed === undefined ? '' : messageOf(failed.reason),
    });
  }

  async #read(taskId: string, query: LogQuery): Promise<void> {
    const { signal } = this.#stopping;
    for await (const line of this.#options.executor.logs(taskId, query, signal)) {
      const bytes = Buffer.byteLength(line.text) + 100;
      // Again after each wait: the lines of other tasks may have filled the next message.
      while (this.#bytes > 0 && this.#bytes + bytes > logMessageBytesMax)
        await this.#progress.until(() => this.#flush(), signal);
      this.#lines.push(line);
      this.#bytes += bytes;
      this.#flushSoon();
    }
  }

  /** Batches the lines of one event loop turn into one message. */
  #flushSoon(): void {
    if (this.#flushing || this.#lines.length === 0) return;
    this.#flushing = true;
    this.#options.clock.defer(() => {
      this.#flushing = false;
      this.#flush();
      this.#progress.notify();
    });
  }

  /** Returns true if no lines remain buffered. */
  #flush(): boolean {
    if (this.#stopping.signal.aborted) return false;
    if (this.#lines.length === 0) return true;
    if (this.#unread >= logWindow) return false;
    this.#unread += 1;
    const lines = this.#lines;
    this.#lines = [];
    this.#bytes = 0;
    this.#options.send({ kind: 'log', subscription: this.#id, lines });
    return true;
  }
}
