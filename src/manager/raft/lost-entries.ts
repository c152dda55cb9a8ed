/**
 * Notices that this member has lost entries which it acknowledged, as when its disk was put back to
 * a snapshot. The member may have forgotten votes as well. So it no longer hears the leaders that
 * count on the lost entries, wins no election, and votes only for a log that has those entries.
 * These limits end when the member joins again under a new id (`guard.ts`), or when a later leader
 * has repaired its log.
 */
import type { EntryId, Message, Status, Transport } from 'raft-ts';

export interface LostEntriesOptions {
  /** Returns the Raft node's status, or undefined while the member does not run. */
  readonly status: () => Status | undefined;
  /** Called when `isLost` has changed. */
  readonly onChange: () => void;
}

export class LostEntries {
  readonly #options: LostEntriesOptions;
  /** The term of the leader that proved the loss, and the last index that this leader counts on. */
  #lost: EntryId | undefined;

  constructor(options: LostEntriesOptions) {
    this.#options = options;
  }

  get isLost(): boolean {
    return this.#lost !== undefined;
  }

  watch(transport: Transport): Transport {
    return {
      send: (to, batch) => transport.send(to, batch),
      sendSnapshot: (message, chunks, signal) => transport.sendSnapshot(message, chunks, signal),
      setPeers: (peers) => transport.setPeers(peers),
      onUnreachable: (handle) => transport.onUnreachable(handle),
      onSnapshot: (handle) => transport.onSnapshot(handle),
      close: () => transport.close(),
      onMessages: (handle) =>
        transport.onMessages((messages) => {
          for (const message of messages) if (message.type === 'heartbeat') this.#examine(message);
          const lost = this.#lost;
          handle(lost === undefined ? messages : messages.filter((message) => isSafe(message, lost)));
        }),
    };
  }

  /**
   * Checks a heartbeat for proof of lost entries. A heartbeat commits only entries that this member
   * has acknowledged to the sender, in the sender's term.
   */
  #examine({ term, commit }: Message & { readonly type: 'heartbeat' }): void {
    const own = this.#options.status();
    if (own === undefined || term < own.term) return;
    const before = this.#lost;
    if (commit > 0 && (term > own.term || commit > own.lastIndex)) {
      const proof = { term, index: commit };
      if (before === undefined || reaches(proof, before)) this.#lost = proof;
    } else if (before !== undefined && own.lastTerm > before.term) this.#lost = undefined;
    if (this.isLost !== (before !== undefined)) this.#options.onChange();
  }
}

function isSafe(message: Message, lost: EntryId): boolean {
  if (message.type === 'vote') return reaches(message.last, lost);
  return message.type !== 'vote-ack' && message.term > lost.term;
}

function reaches(one: EntryId, other: EntryId): boolean {
  return one.term > other.term || (one.term === other.term && one.index >= other.index);
}
