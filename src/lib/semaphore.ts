import { assert } from './assert.ts';

/** Lets at most `limit` pieces of work run at a time. The others wait in order. */
export class Semaphore {
  readonly #limit: number;
  readonly #waiting = new Set<() => void>();
  #running = 0;

  constructor(limit: number) {
    assert(limit >= 1, `a semaphore lets ${limit} pieces of work run`);
    this.#limit = limit;
  }

  /**
   * Runs `work` with a permit. If aborted while waiting, rejects with the signal's reason instead.
   */
  async run<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    if (this.#running < this.#limit) this.#running += 1;
    else await this.#turn(signal);
    try {
      signal?.throwIfAborted();
      return await work();
    } finally {
      this.#release();
    }
  }

  #turn(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const enter = () => {
        signal?.removeEventListener('abort', giveUp);
        resolve();
      };
      const giveUp = () => {
        this.#waiting.delete(enter);
        reject(signal?.reason);
      };
      this.#waiting.add(enter);
      signal?.addEventListener('abort', giveUp, { once: true });
    });
  }

  /**
   * Gives up a permit. The permit goes straight to the first waiter, so work that arrives meanwhile
   * cannot overtake that waiter.
   */
  #release(): void {
    assert(this.#running > 0 && this.#running <= this.#limit, `${this.#running} of ${this.#limit} permits are taken`);
    const [next] = this.#waiting;
    if (next === undefined) {
      this.#running -= 1;
      return;
    }
    this.#waiting.delete(next);
    next();
  }
}
