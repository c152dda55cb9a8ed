import { fraction, type Random } from './random.ts';

export interface BackoffOptions {
  readonly firstMs: number;
  readonly maxMs: number;
  /** Adds jitter: each delay is shortened by up to half. */
  readonly random?: Random;
}

/** The delays between tries: each is twice the one before, up to `maxMs`. */
export class Backoff {
  readonly #options: BackoffOptions;
  #failures = 0;

  constructor(options: BackoffOptions) {
    this.#options = options;
  }

  /** Failures since the last `reset`. */
  get failures(): number {
    return this.#failures;
  }

  /** Counts a failure and returns how long to wait before the next try. */
  nextMs(): number {
    const { firstMs, maxMs, random } = this.#options;
    const delayMs = Math.min(maxMs, firstMs * 2 ** this.#failures);
    this.#failures += 1;
    return random === undefined ? delayMs : delayMs * (0.5 + fraction(random) / 2);
  }

  reset(): void {
    this.#failures = 0;
  }
}
