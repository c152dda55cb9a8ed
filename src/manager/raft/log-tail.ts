/**
 * The entries beyond the commit index when the log was opened. That index lags on disk, so after a
 * power cut the last acknowledged write is among them, and only a quorum gets it into the store.
 */
import { type Entry, EntryKind, type LogStore, type OpenedLog } from 'raft-ts';
import type { ClusterView } from '../../model/view.ts';
import { MemoryStore } from '../store/store.ts';

export class LogTail {
  /** For the member, in place of the given one. */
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
    // A leader has decided about them.
    store.subscribe(({ version }) => {
      if (version >= (this.#entries[0]?.index ?? 0)) this.#entries = [];
    });
  }

  /** The state if all of them are committed. The store itself does not change. */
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
