/**
 * The end of the log that is not known to be durable yet. It overlays the stable log from `offset`
 * on. What was handed to the disk stays here until the disk reports it, since a later write may
 * replace it. Always: offset ≤ offsetInProgress ≤ offset + entries.length, and a snapshot ends at
 * or before offset − 1.
 */
import { must } from './errors.ts';
import type { Entry, EntryId, Index, SnapshotMeta, Term } from './types.ts';

export class Unstable {
  /** Index of `#entries[0]`, also while there is none. */
  #offset: Index;
  #entries: Entry[] = [];
  /** Entries before this index were handed to the disk. */
  #offsetInProgress: Index;
  #snapshot: SnapshotMeta | undefined;
  #snapshotInProgress = false;

  constructor(offset: Index) {
    this.#offset = offset;
    this.#offsetInProgress = offset;
  }

  get offset(): Index {
    return this.#offset;
  }

  get snapshot(): SnapshotMeta | undefined {
    return this.#snapshot;
  }

  get lastIndex(): Index | undefined {
    if (this.#entries.length > 0) return this.#offset + this.#entries.length - 1;
    return this.#snapshot?.index;
  }

  term(index: Index): Term | undefined {
    if (index >= this.#offset) return this.#entries[index - this.#offset]?.term;
    return this.#snapshot?.index === index ? this.#snapshot.term : undefined;
  }

  /** Returns the entries of [low, high), which must all be in the unstable log. */
  slice(low: Index, high: Index): readonly Entry[] {
    const end = this.#offset + this.#entries.length;
    must(
      low >= this.#offset && high <= end,
      `read of [${low}, ${high}) outside the unstable [${this.#offset}, ${end})`,
    );
    return this.#entries.slice(low - this.#offset, high - this.#offset);
  }

  /** Returns the entries that were not handed to the disk yet. */
  nextEntries(): readonly Entry[] {
    return this.#entries.slice(this.#offsetInProgress - this.#offset);
  }

  hasNextEntries(): boolean {
    return this.#offsetInProgress < this.#offset + this.#entries.length;
  }

  nextSnapshot(): SnapshotMeta | undefined {
    return this.#snapshotInProgress ? undefined : this.#snapshot;
  }

  /** Marks the current contents as handed to the disk. */
  acceptInProgress(): void {
    this.#offsetInProgress = this.#offset + this.#entries.length;
    this.#snapshotInProgress = this.#snapshot !== undefined;
  }

  /**
   * Records that the entries up to `upTo` are durable, provided that this very entry was handed out
   * and is still here.
   */
  stableTo(upTo: EntryId): void {
    if (upTo.index < this.#offset || upTo.index >= this.#offsetInProgress) return;
    if (this.term(upTo.index) !== upTo.term) return;
    this.#entries.splice(0, upTo.index + 1 - this.#offset);
    this.#offset = upTo.index + 1;
  }

  stableSnapshotTo(index: Index): void {
    if (this.#snapshot?.index !== index) return;
    this.#snapshot = undefined;
    this.#snapshotInProgress = false;
  }

  /** Replaces the whole log with a snapshot. */
  restore(snapshot: SnapshotMeta): void {
    this.#snapshot = snapshot;
    this.#snapshotInProgress = false;
    this.#entries = [];
    this.#offset = snapshot.index + 1;
    this.#offsetInProgress = this.#offset;
  }

  /** Appends `entries`, truncating the log at the index of the first one. */
  append(entries: readonly Entry[]): void {
    const first = entries[0]?.index;
    if (first === undefined) return;
    if (first <= this.#offset) {
      this.#offset = first;
      this.#offsetInProgress = first;
      this.#entries = [...entries];
      return;
    }
    const end = this.#offset + this.#entries.length;
    must(first <= end, `gap in the log: it ends before ${end}, and ${first} would follow`);
    this.#entries.length = first - this.#offset;
    this.#offsetInProgress = Math.min(this.#offsetInProgress, first);
    for (const entry of entries) this.#entries.push(entry);
  }
}
