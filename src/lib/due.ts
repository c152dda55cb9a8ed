/** A queue ordered by due time. Insertion is fastest when times are mostly increasing. */
export class DueQueue<T> {
  #entries: { readonly at: number; readonly item: T }[] = [];
  /** Entries before this one have been taken out. */
  #head = 0;

  add(at: number, item: T): void {
    const entries = this.#entries;
    let index = entries.length;
    const last = entries.at(-1);
    if (last !== undefined && index > this.#head && last.at > at) index = this.#indexFor(at);
    if (index === entries.length) entries.push({ at, item });
    else entries.splice(index, 0, { at, item });
  }

  /** When the first item is due. */
  get next(): number | undefined {
    return this.#entries[this.#head]?.at;
  }

  get size(): number {
    return this.#entries.length - this.#head;
  }

  /** Removes and returns the due items, earliest first. */
  take(now: number): readonly T[] {
    const from = this.#head;
    while ((this.#entries[this.#head]?.at ?? Number.POSITIVE_INFINITY) <= now) this.#head += 1;
    const due = this.#entries.slice(from, this.#head).map(({ item }) => item);
    if (this.#head * 2 > this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head);
      this.#head = 0;
    }
    return due;
  }

  clear(): void {
    this.#entries = [];
    this.#head = 0;
  }

  /** The index after all entries that are due at the same time or earlier. */
  #indexFor(at: number): number {
    let low = this.#head;
    let high = this.#entries.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#entries[middle]?.at ?? 0) <= at) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
