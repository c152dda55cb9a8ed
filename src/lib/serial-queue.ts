/**
 * Runs pieces of work one at a time, in the order they came. A piece that fails does not stop the
 * next one.
 */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();
  #size = 0;

  /** Pieces of work that run or wait. */
  get size(): number {
    return this.#size;
  }

  /** Queues `work`, and settles as it does. Every later piece waits for `work`, so it must end. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    this.#size += 1;
    const done = this.#last.then(work);
    this.#last = done.catch(() => {});
    try {
      return await done;
    } finally {
      this.#size -= 1;
    }
  }

  /** Resolves once all work added so far has ended. */
  async idle(): Promise<void> {
    await this.#last;
  }
}

/** One serial queue per key: work of different keys runs side by side. */
export class SerialQueues<K> {
  readonly #queues = new Map<K, SerialQueue>();

  async run<T>(key: K, work: () => Promise<T>): Promise<T> {
    const queue = this.#queues.get(key) ?? new SerialQueue();
    this.#queues.set(key, queue);
    try {
      return await queue.run(work);
    } finally {
      if (queue.size === 0) this.#queues.delete(key);
    }
  }
}
