/**
 * Keeps the entries that lay beyond the commit index when the log was opened. The commit index on
 * disk lags, so after a power cut the last acknowledged write is among these entries, and only a
 * quorum gets that write into the store.
 */
import { type Entry, EntryKind, type LogStore, type OpenedLog } from 'raft-ts';
import type { ClusterView } from '../../model/view.ts';
import { MemoryStore } from '../store/store.ts';

export class LogTail {
  /** The log that the member has to use in place of the given one. */
  readonly log: LogStore;
  readonly #store: MemoryStore;
  #entries: readonly Entry[] = [];

  constructor(log: LogStore, store: MemoryStore) {
    this.#store = store;
    this.log = {
      open: async () => this.#keep(await log.open()),
      append: (batch) => log.append(batch),
      compact: (upTo) => log.compact(upTo),
      close: () => log.close(),
    };
    // Once the store has reached the entries, a leader has decided about them.
    store.subscribe(({ version }) => {
      if (version >= (this.#entries[0]?.index ?? 0)) this.#entries = [];
    });
  }

  /**
   * Returns the state as it would be if all kept entries were committed. The store itself does not
   * change.
   */
  async presumedView(): Promise<ClusterView> {
    const entries = this.#entries;
    if (entries.length === 0) return this.#store.view;
    const copy = new MemoryStore({ now: () => 0 });
    await copy.restore(this.#store.snapshot());
    for (const { index, data } of entries) copy.apply(index, data);
    return copy.view;
  }

  #keep(opened: OpenedLog): OpenedLog {
    const { entries, hardState } = opened;
    this.#entries = entries.filter(
      ({ index, kind, data }) => index > hardState.commit && kind === EntryKind.Normal && data.length > 0,
    );
    return opened;
  }
}
