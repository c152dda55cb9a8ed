/**
 * Bounds the work of templates. A pipeline can double its text with each step, and the leader
 * expands templates on the event loop that sends its heartbeats. Pure.
 */
import { invalid } from '../../lib/errors.ts';

export const templateCharsMax = {
  /** One hostname, or one text of a mount. Managers expand these again for each decision. */
  name: 64 * 2 ** 10,
  /** All templates of a spec. Linux starts no process with half as much in its variables. */
  spec: 4 * 2 ** 20,
  /** All secrets and configs of a task, which may include each other. */
  files: 32 * 2 ** 20,
} as const;

/** Counts the characters that templates read and compute. Their own text is free. */
export class TemplateBudget {
  readonly #charsMax: number;
  readonly #shared: TemplateBudget | undefined;
  #spent = 0;

  /** What this budget spends also counts against `shared`. */
  constructor(charsMax: number = templateCharsMax.spec, shared?: TemplateBudget) {
    this.#charsMax = charsMax;
    this.#shared = shared;
  }

  get isExceeded(): boolean {
    return this.#spent > this.#charsMax;
  }

  /**
   * Counts characters against the budget. Errors: `invalid` beyond the bound, which also uses up
   * the shared budget.
   */
  spend(chars: number): void {
    this.#shared?.spend(chars);
    this.#spent += chars;
    if (!this.isExceeded) return;
    if (this.#shared !== undefined) this.#shared.#spent = Number.POSITIVE_INFINITY;
    throw invalid(
      `templates expand to more than ${this.#charsMax} characters, counting each step: shorten them, or compute the value in the container`,
    );
  }
}
