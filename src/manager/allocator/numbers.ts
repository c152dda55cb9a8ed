import { assert } from '../../lib/assert.ts';

/** Allocates integers, lowest first. Reservations are reference-counted. */
export class Numbers {
  readonly #first: number;
  readonly #limit: number;
  readonly #reserved = new Map<number, number>();
  /** Every number below this one is reserved. */
  #low: number;

  /** The range is [first, limit). */
  constructor(first: number, limit: number) {
    this.#first = first;
    this.#limit = limit;
    this.#low = first;
  }

  /** Returns the smallest free number, which stays free until it is reserved. */
  next(): number | undefined {
    while (this.#reserved.has(this.#low)) this.#low += 1;
    return this.#low < this.#limit ? this.#low : undefined;
  }

  has(number: number): boolean {
    return this.#reserved.has(number);
  }

  reserve(number: number): void {
    this.#reserved.set(number, (this.#reserved.get(number) ?? 0) + 1);
  }

  release(number: number): void {
    const count = this.#reserved.get(number) ?? 0;
    assert(count > 0, `number ${number} is released and was not reserved: another owner would lose it`);
    if (count > 1) return void this.#reserved.set(number, count - 1);
    this.#reserved.delete(number);
    if (number >= this.#first) this.#low = Math.min(this.#low, number);
  }
}
