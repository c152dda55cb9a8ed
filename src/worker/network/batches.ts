import type { SerialQueue } from '../../lib/serial-queue.ts';

export interface Call<I, O> {
  readonly input: I;
  readonly resolve: (output: O) => void;
  readonly reject: (error: unknown) => void;
}

/** Batches the calls that arrive while the queue is busy, so that they share subprocesses. */
export class Batches<I, O> {
  readonly #queue: SerialQueue;
  readonly #max: number;
  readonly #serve: (calls: readonly Call<I, O>[]) => Promise<void>;
  readonly #waiting: Call<I, O>[] = [];

  /** `serve` must resolve or reject every call that it gets. */
  constructor(queue: SerialQueue, max: number, serve: (calls: readonly Call<I, O>[]) => Promise<void>) {
    this.#queue = queue;
    this.#max = max;
    this.#serve = serve;
  }

  add(input: I): Promise<O> {
    const { promise, resolve, reject } = Promise.withResolvers<O>();
    this.#waiting.push({ input, resolve, reject });
    if (this.#waiting.length === 1) this.#next();
    return promise;
  }

  #next(): void {
    void this.#queue.run(() => {
      const calls = this.#waiting.splice(0, this.#max);
      if (this.#waiting.length > 0) this.#next();
      return this.#serve(calls);
    });
  }
}
