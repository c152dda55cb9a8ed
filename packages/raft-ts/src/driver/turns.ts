/**
 * Schedules the node's turns. `soon` is right after the running callback, for work that gains
 * nothing by waiting. `later` is after the current turn of the event loop, so that everything that
 * arrives in it shares a message and a disk write. An idle node is thus quick, and a busy one
 * batches.
 */
import type { Runtime } from '../ports.ts';

const resolved = Promise.resolve();

/** Works like `queueMicrotask`, but without Node.js's async resource for each call. */
export function inMicrotask(run: () => void): void {
  void resolved.then(run);
}

export class Turns {
  readonly #runtime: Runtime;
  readonly #run: () => void;
  #soon = false;
  #later = false;

  constructor(runtime: Runtime, run: () => void) {
    this.#runtime = runtime;
    this.#run = run;
  }

  soon(): void {
    if (this.#soon) return;
    this.#soon = true;
    inMicrotask(this.#now);
  }

  later(): void {
    if (this.#soon || this.#later) return;
    this.#later = true;
    this.#runtime.defer(this.#deferred);
  }

  readonly #now = (): void => {
    this.#soon = false;
    this.#later = false;
    this.#run();
  };

  readonly #deferred = (): void => {
    // An earlier turn has done the work.
    if (!this.#later) return;
    this.#later = false;
    this.#run();
  };
}
