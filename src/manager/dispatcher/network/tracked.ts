/** Current and last-sent values by id. Setting an equal value keeps the old object. */
export class Tracked<V> {
  readonly #current = new Map<string, V>();
  /** The old values of ids that changed since the last `settle`. */
  readonly #before = new Map<string, V | undefined>();

  get(id: string): V | undefined {
    return this.#current.get(id);
  }

  /** Returns the value that nodes were sent last. */
  before(id: string): V | undefined {
    return this.#before.has(id) ? this.#before.get(id) : this.#current.get(id);
  }

  values(): Iterable<V> {
    return this.#current.values();
  }

  /** Sets the value, or deletes it for undefined. Returns false when nothing changed. */
  set(id: string, value: V | undefined): boolean {
    const old = this.#current.get(id);
    if (old === value || JSON.stringify(old) === JSON.stringify(value)) return false;
    if (!this.#before.has(id)) this.#before.set(id, old);
    if (value === undefined) this.#current.delete(id);
    else this.#current.set(id, value);
    return true;
  }

  /** Lists the ids whose value may differ from what nodes were sent. */
  changed(): readonly string[] {
    return [...this.#before.keys()];
  }

  /** Notes that nodes have been sent all changes. */
  settle(): void {
    this.#before.clear();
  }
}

/** Sets of strings by key. An empty set is deleted. */
export class Groups {
  readonly #groups = new Map<string, Set<string>>();

  of(key: string): Iterable<string> {
    return this.#groups.get(key) ?? [];
  }

  has(key: string): boolean {
    return this.#groups.has(key);
  }

  add(key: string, member: string): void {
    this.#groups.getOrInsertComputed(key, () => new Set()).add(member);
  }

  delete(key: string, member: string): void {
    const group = this.#groups.get(key);
    group?.delete(member);
    if (group?.size === 0) this.#groups.delete(key);
  }
}
