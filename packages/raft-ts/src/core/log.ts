/**
 * The log as the algorithm sees it: the stable log, overlaid with the unstable one, and three
 * cursors. Always: applied ≤ applying ≤ commit ≤ lastIndex. Only durable entries are handed out to
 * be applied.
 */
import { crc32c } from './crc32c.ts';
import { must } from './errors.ts';
import type { Entry, EntryId, Index, SnapshotMeta, StableLog, Term } from './types.ts';
import { EntryKind } from './types.ts';
import { Unstable } from './unstable.ts';

export class RaftLog {
  readonly #stable: StableLog;
  readonly unstable: Unstable;
  /** Entries up to here are committed, as far as this node knows. */
  #commit: Index;
  /** Entries up to here were handed out to be applied. */
  #applying: Index;
  /** Entries up to here are in the state machine. */
  #applied: Index;

  constructor(stable: StableLog, { commit, applied }: { readonly commit: Index; readonly applied: Index }) {
    this.#stable = stable;
    this.unstable = new Unstable(stable.lastIndex() + 1);
    const [base, last] = [stable.firstIndex() - 1, stable.lastIndex()];
    must(commit >= base && commit <= last, `commit ${commit} is outside the log ${base}…${last}`);
    must(applied >= base && applied <= commit, `applied ${applied} is outside ${base}…commit ${commit}`);
    this.#commit = commit;
    this.#applying = applied;
    this.#applied = applied;
  }

  get commit(): Index {
    return this.#commit;
  }

  get applying(): Index {
    return this.#applying;
  }

  get applied(): Index {
    return this.#applied;
  }

  get firstIndex(): Index {
    return this.unstable.snapshot ? this.unstable.snapshot.index + 1 : this.#stable.firstIndex();
  }

  get lastIndex(): Index {
    return this.unstable.lastIndex ?? this.#stable.lastIndex();
  }

  /** The last index that the disk has reported durable. */
  get stableIndex(): Index {
    return this.unstable.offset - 1;
  }

  /**
   * Returns an entry's term, or undefined for an entry that was compacted or does not exist yet.
   */
  term(index: Index): Term | undefined {
    if (index < this.firstIndex - 1 || index > this.lastIndex) return undefined;
    const unstable = this.unstable.term(index);
    if (unstable !== undefined) return unstable;
    const stable = this.#stable.term(index);
    return typeof stable === 'number' ? stable : undefined;
  }

  last(): EntryId {
    return this.#id(this.lastIndex);
  }

  committed(): EntryId {
    return this.#id(this.#commit);
  }

  matches(id: EntryId): boolean {
    return this.term(id.index) === id.term;
  }

  /** Whether a log that ends in `other` is at least as up to date as this one [paper §5.4.1]. */
  isUpToDate(other: EntryId): boolean {
    const last = this.last();
    return other.term > last.term || (other.term === last.term && other.index >= last.index);
  }

  /**
   * Returns the entries of [low, high): at least one if there is one, then as many as fit in
   * `maxBytes` of payload.
   */
  slice(low: Index, high: Index, maxBytes: number): readonly Entry[] | 'compacted' {
    if (low < this.firstIndex) return 'compacted';
    if (low >= high) return [];
    const entries: Entry[] = [];
    let bytes = 0;
    const take = (part: readonly Entry[]): boolean => {
      for (const entry of part) {
        bytes += entry.data.byteLength;
        if (entries.length > 0 && bytes > maxBytes) return false;
        entries.push(entry);
      }
      return true;
    };
    const border = this.unstable.offset;
    if (low < border) {
      const part = this.#stable.slice(low, Math.min(high, border), maxBytes);
      if (part === 'compacted') return 'compacted';
      if (!take(part) || part.length < Math.min(high, border) - low) return entries;
    }
    if (high > border) take(this.unstable.slice(Math.max(low, border), high));
    return entries;
  }

  /** Returns the checksum of an entry's data, or 0 for an entry that is empty or not in the log. */
  sum(index: Index): number {
    const found = this.slice(index, Math.min(index, this.lastIndex) + 1, Number.POSITIVE_INFINITY);
    return found === 'compacted' || found[0] === undefined ? 0 : crc32c(found[0].data);
  }

  /**
   * Finds the largest index at or below `index`, but not below `floor`, whose term is at most
   * `term`. Beyond that index the leader's and the follower's logs must differ. An unknown term may
   * match, and is returned as 0.
   */
  lastWithTermAtMost(index: Index, term: Term, floor: Index): EntryId {
    for (let at = index; at > floor; at -= 1) {
      const own = this.term(at);
      if (own === undefined || own <= term) return { index: at, term: own ?? 0 };
    }
    const at = Math.min(index, floor);
    return { index: at, term: this.term(at) ?? 0 };
  }

  /**
   * Merges a leader's entries after `prev`, which must match. Matching entries stay: a delayed,
   * shorter message must not truncate the entries of a later one. Returns the first index replaced
   * or added, if any.
   */
  merge(prev: EntryId, entries: readonly Entry[]): Index | undefined {
    const fresh = entries.findIndex((entry) => !this.matches(entry));
    if (fresh < 0) return undefined;
    const from = prev.index + 1 + fresh;
    must(from > this.#commit, `conflict at committed index ${from} (commit ${this.#commit})`);
    this.unstable.append(entries.slice(fresh));
    return from;
  }

  /** Appends the leader's own entries. */
  append(entries: readonly Entry[]): void {
    const first = entries[0]?.index ?? this.lastIndex + 1;
    must(first === this.lastIndex + 1, `a leader would overwrite its log ${this.lastIndex} from ${first} on`);
    this.unstable.append(entries);
  }

  /** Advances the commit index. Returns false if `index` was already committed. */
  commitTo(index: Index): boolean {
    if (index <= this.#commit) return false;
    must(index <= this.lastIndex, `commit ${index} is beyond the last index ${this.lastIndex}: was the log truncated?`);
    this.#commit = index;
    return true;
  }

  restore(snapshot: SnapshotMeta): void {
    must(snapshot.index > this.#commit, `snapshot ${snapshot.index} would undo commit ${this.#commit}`);
    this.unstable.restore(snapshot);
    this.#commit = snapshot.index;
  }

  /**
   * Records that `snapshot` is durable. The state machine now starts from it, unless the state
   * machine is further already.
   */
  stableSnapshotTo({ index }: SnapshotMeta): void {
    this.unstable.stableSnapshotTo(index);
    this.#applied = Math.max(this.#applied, index);
    this.#applying = Math.max(this.#applying, index);
  }

  storedSnapshot(): SnapshotMeta | 'not-ready' {
    return this.#stable.snapshot();
  }

  /** The last index that may be handed out to be applied. */
  get applicable(): Index {
    if (this.unstable.snapshot) return this.#applying;
    return Math.max(this.#applying, Math.min(this.#commit, this.stableIndex));
  }

  takeApplicable(maxBytes: number): readonly Entry[] {
    const entries = this.slice(this.#applying + 1, this.applicable + 1, maxBytes);
    must(entries !== 'compacted', `entries behind ${this.#applying} were compacted before they were applied`);
    this.#applying += entries.length;
    return entries;
  }

  appliedTo(index: Index): void {
    must(index <= this.#applying, `applied ${index} was never handed out (applying ${this.#applying})`);
    this.#applied = Math.max(this.#applied, index);
  }

  /**
   * Whether a committed membership change has yet to be applied. A node that campaigned before
   * applying it would count the wrong voters [thesis §4.1].
   */
  hasUnappliedConfig(pageBytes: number): boolean {
    let low = Math.max(this.#applied + 1, this.firstIndex);
    while (low <= this.#commit) {
      const page = this.slice(low, this.#commit + 1, pageBytes);
      if (page === 'compacted' || page.length === 0) return true;
      if (page.some((entry) => entry.kind === EntryKind.Config)) return true;
      low += page.length;
    }
    return false;
  }

  #id(index: Index): EntryId {
    const term = this.term(index);
    must(term !== undefined, `the term of index ${index} is not known (log ${this.firstIndex}…${this.lastIndex})`);
    return { index, term };
  }
}
