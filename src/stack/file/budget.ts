import { invalid } from '../../lib/errors.ts';

export const unfoldedMax = 32 * 1024 * 1024;

/**
 * Bounds what a stack's files unfold to, in characters. Aliases, variables, `include`, `extends`
 * and ranges of ports all let a short text stand for a long one.
 */
export class Budget {
  #left = unfoldedMax;

  spend(characters: number): void {
    this.#left -= characters;
    if (this.#left >= 0) return;
    throw invalid(
      `the stack expands to more than ${unfoldedMax / 2 ** 20} Mi characters with all that it repeats and includes: split it`,
    );
  }
}
