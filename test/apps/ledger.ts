/** A client that writes all the time, and remembers what was acknowledged. It repeats no write. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../e2e/hosts.ts';

export type Entry = readonly [key: string, value: string | null];

const pauseMs = 400;

export class Ledger {
  readonly acknowledged = new Map<string, string>();
  /** Why each of the other writes failed. Such a write may have happened or not. */
  readonly failures: string[] = [];
  readonly #name: string;
  readonly #writing: Promise<void>;
  #isStopped = false;
  #acknowledgedAt = performance.now();
  #longestGapMs = 0;

  /** `write` rejects unless the app has acknowledged. */
  constructor(name: string, write: (key: string, value: string) => Promise<unknown>) {
    this.#name = name;
    this.#writing = this.#run(write);
  }

  async #run(write: (key: string, value: string) => Promise<unknown>): Promise<void> {
    for (let count = 1; !this.#isStopped; count++) {
      const key = `${this.#name}-${count}`;
      const value = randomBytes(16).toString('hex');
      try {
        await write(key, value);
        this.acknowledged.set(key, value);
        this.#longestGapMs = Math.max(this.#longestGapMs, performance.now() - this.#acknowledgedAt);
        this.#acknowledgedAt = performance.now();
      } catch (error) {
        this.failures.push(`${key}: ${(error as Error).message}`);
      }
      await sleep(pauseMs);
    }
  }

  /** Waits for four more acknowledgements, and gives all so far. */
  async progress(): Promise<ReadonlyMap<string, string>> {
    const wanted = this.acknowledged.size + 4;
    return until(`writes of ${this.#name} succeed`, async () => {
      if (this.acknowledged.size < wanted) throw new Error(this.failures.at(-1));
      return new Map(this.acknowledged);
    });
  }

  /** The longest time between two acknowledgements since the last call. It is for reports only. */
  takeLongestGapMs(): number {
    const longest = this.#longestGapMs;
    this.#longestGapMs = 0;
    return longest;
  }

  /** After a restore, the app has only what was acknowledged before its backup. */
  returnTo(saved: ReadonlyMap<string, string>): void {
    for (const key of this.acknowledged.keys()) if (!saved.has(key)) this.acknowledged.delete(key);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#writing;
  }
}

/** A line for each kind of damage: `found` must have all that is `expected`, and no key twice. */
export function audit(what: string, expected: ReadonlyMap<string, string>, found: readonly Entry[]): string[] {
  const values = new Map<string, Entry[1]>();
  const repeated: string[] = [];
  for (const [key, value] of found) {
    if (values.has(key)) repeated.push(key);
    values.set(key, value);
  }
  const missing = [...expected.keys()].filter((key) => !values.has(key));
  const wrong = [...expected.keys()].filter((key) => values.has(key) && values.get(key) !== expected.get(key));
  return Object.entries({ missing, wrong, repeated })
    .filter(([, keys]) => keys.length > 0)
    .map(([kind, keys]) => `${what}: ${keys.length} of ${expected.size} ${kind}, first ${keys[0]}`);
}
