/** Which variables the files of a stack use, and whether they are set. Keeps no value. Pure. */

/** The first use of a variable that is not set. */
interface UnsetUse {
  readonly name: string;
  /** `FILE:LINE`. Absent: the variable is only passed on under its own name. */
  readonly place?: string;
  /** The use has a default, or passes the variable on if it is set. */
  readonly isOptional: boolean;
}

export class VariableUses {
  readonly #set = new Set<string>();
  readonly #empty = new Set<string>();
  readonly #unset = new Map<string, UnsetUse>();

  /** Notes one use. `value` is what the variable has there. */
  note(name: string, value: string | undefined, isOptional: boolean, place?: () => string): void {
    if (value !== undefined) {
      (value === '' ? this.#empty : this.#set).add(name);
      return;
    }
    const known = this.#unset.get(name);
    if (known === undefined || (known.isOptional && !isOptional))
      this.#unset.set(name, { name, isOptional, ...(place && { place: place() }) });
  }

  /**
   * Lists the variables that have a value wherever one is needed. An empty variable does not count,
   * since a use without a default reads the same once it is unset.
   */
  listSet(): readonly string[] {
    return [...this.#set].filter((name) => this.#unset.get(name)?.isOptional !== false).sort();
  }

  /** Whether a file uses the variable, with or without a value. */
  has(name: string): boolean {
    return this.#set.has(name) || this.#empty.has(name) || this.#unset.has(name);
  }

  /**
   * Lists the unset variables. An env file may give one its own default, as in `A=${A:-1}`, which
   * sets it.
   */
  listUnset(): readonly UnsetUse[] {
    return [...this.#unset.values()].filter(
      ({ name, isOptional }) => !isOptional || !(this.#set.has(name) || this.#empty.has(name)),
    );
  }
}
