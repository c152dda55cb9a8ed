/** A condition variable: waiters check their condition again after each `notify`. */
export class Signal {
  readonly #waiting = new Set<() => void>();

  /** Wakes everything that waits now. */
  notify(): void {
    for (const wake of [...this.#waiting]) wake();
  }

  /** Resolves at the next `notify`, or when `abort` fires. */
  next(abort?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (abort?.aborted === true) return resolve();
      const wake = () => {
        this.#waiting.delete(wake);
        abort?.removeEventListener('abort', wake);
        resolve();
      };
      this.#waiting.add(wake);
      abort?.addEventListener('abort', wake, { once: true });
    });
  }

  /**
   * Resolves once `condition` returns true: asked now and after each `notify`. Rejects with the
   * reason of `abort`.
   */
  async until(condition: () => boolean, abort: AbortSignal): Promise<void> {
    while (!condition()) {
      abort.throwIfAborted();
      await this.next(abort);
    }
  }
}
