/** Fans usage samples out to clients, over one stream per node. */
import { ClusterError } from '../../lib/errors.ts';
import { Signal } from '../../lib/signal.ts';
import type { NodeStream, Usage } from '../../model/messages/node-stream.ts';
import type { Task } from '../../model/objects.ts';
import type { ApiContext } from '../context.ts';
import { openStream } from './node.ts';

export interface Sample {
  readonly usage: Usage;
  /** The usage in the previous sample. */
  readonly before: Usage | undefined;
}

export class UsageFeeds {
  readonly #context: ApiContext;
  /** The feeds by the id of their node. */
  readonly #feeds = new Map<string, Promise<Feed>>();

  constructor(context: ApiContext) {
    this.#context = context;
  }

  /**
   * Starts watching a container's usage, and resolves when the node has answered. The generator
   * yields the newest unseen sample until the container has ended. Errors: those of `openStream`.
   */
  async watch(task: Task): Promise<(signal: AbortSignal) => AsyncGenerator<Sample>> {
    const feed = await (this.#feeds.get(task.nodeId) ?? this.#open(task));
    return feed.watch(task.id);
  }

  #open(task: Task): Promise<Feed> {
    const opening = openStream(this.#context, task).then((stream) => {
      stream.ended.addEventListener('abort', forget);
      return new Feed(stream);
    });
    const forget = () => {
      if (this.#feeds.get(task.nodeId) === opening) this.#feeds.delete(task.nodeId);
    };
    opening.catch(forget);
    this.#feeds.set(task.nodeId, opening);
    return opening;
  }
}

interface Watched {
  clients: number;
  sample?: Sample;
}

class Feed {
  readonly #stream: NodeStream;
  readonly #watched = new Map<string, Watched>();
  readonly #changed = new Signal();
  #error: unknown;

  constructor(stream: NodeStream) {
    this.#stream = stream;
    void this.#read();
  }

  watch(taskId: string): (signal: AbortSignal) => AsyncGenerator<Sample> {
    const watched = this.#watched.get(taskId) ?? { clients: 0 };
    watched.clients += 1;
    this.#watched.set(taskId, watched);
    this.#ask();
    return (signal) => this.#samples(taskId, watched, signal);
  }

  async *#samples(taskId: string, watched: Watched, signal: AbortSignal): AsyncGenerator<Sample> {
    try {
      let seen: Sample | undefined;
      while (!signal.aborted && this.#watched.get(taskId) === watched) {
        if (this.#error !== undefined) throw this.#error;
        if (watched.sample !== undefined && watched.sample !== seen) {
          seen = watched.sample;
          yield seen;
        } else await this.#changed.next(signal);
      }
    } finally {
      watched.clients -= 1;
      if (watched.clients === 0 && this.#watched.get(taskId) === watched) this.#watched.delete(taskId);
      if (this.#watched.size === 0) this.#stream.close();
      else this.#ask();
    }
  }

  #ask(): void {
    this.#stream.send({ kind: 'stats', taskIds: [...this.#watched.keys()] });
  }

  async #read(): Promise<void> {
    try {
      for await (const message of this.#stream.messages()) if (message.kind === 'usage') this.#take(message.usages);
      throw new ClusterError('unavailable', 'the connection to the node broke');
    } catch (error) {
      this.#error = error;
    }
    this.#changed.notify();
  }

  #take(usages: Readonly<Record<string, Usage | null>>): void {
    for (const [taskId, usage] of Object.entries(usages)) {
      const watched = this.#watched.get(taskId);
      if (usage === null) this.#watched.delete(taskId);
      else if (watched !== undefined) watched.sample = { usage, before: watched.sample?.usage };
    }
    this.#changed.notify();
  }
}
