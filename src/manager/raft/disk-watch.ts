/**
 * Notices a write to the log that hangs. Heartbeats need no disk, so a leader with such a write
 * would keep the lead although it can apply nothing. The leader therefore hands over, but only to
 * managers whose disks are prompt: among slow disks the lead would circle, or no election would
 * end. The old leader cannot win the lead back while the write hangs, because a candidate first
 * stores its own vote.
 */
import type { LogStore, RaftNode } from 'raft-ts';
import type { Clock } from '../../lib/clock.ts';

export interface DiskWatchOptions {
  readonly clock: Clock;
  /** Returns the Raft node, or undefined while the member does not run. */
  readonly node: () => Pick<RaftNode<unknown>, 'status' | 'transferLeadership'> | undefined;
  /** Called when `hangs` has changed. */
  readonly onChange: () => void;
}

/**
 * The time between two checks. The age of a write is counted in checks, so that a pause of the
 * whole process is not blamed on the disk.
 */
const checkMs = 250;
export const hangMs = 3_000;
/**
 * A disk is prompt if a write takes no longer than this. An election needs two writes within one
 * timeout.
 */
const promptMs = 500;

interface Write {
  /** The index of the write's last entry. */
  readonly index: number | undefined;
  ageMs: number;
}

export class DiskWatch {
  readonly #options: DiskWatchOptions;
  /** The writes under way, oldest first. */
  readonly #writes = new Set<Write>();
  #isChecking = false;
  #hangs = false;
  /** Whether a majority without this member stored the latest entries within `promptMs`. */
  #othersArePrompt = false;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
  }

  get hangs(): boolean {
    return this.#hangs;
  }

  watch(log: LogStore): LogStore {
    return {
      open: () => log.open(),
      compact: (upTo) => log.compact(upTo),
      close: () => log.close(),
      append: (batch) => {
        const written = log.append(batch);
        const write: Write = { index: batch.entries.at(-1)?.index, ageMs: -checkMs };
        const end = () => this.#writes.delete(write);
        this.#writes.add(write);
        written.then(end, end);
        this.#checkLater();
        return written;
      },
    };
  }

  #checkLater(): void {
    if (this.#isChecking || this.#writes.size === 0) return;
    this.#isChecking = true;
    this.#options.clock.timer(checkMs, () => {
      this.#isChecking = false;
      this.#check();
    });
  }

  #check(): void {
    const node = this.#options.node();
    if (node === undefined) return;
    const { role, commit, transferee } = node.status();
    let hangs = false;
    for (const write of this.#writes) {
      write.ageMs += checkMs;
      hangs ||= write.ageMs >= hangMs;
      if (write.ageMs === promptMs && write.index !== undefined) this.#othersArePrompt = commit >= write.index;
    }
    this.#checkLater();
    // After a failed transfer, the next check tries again.
    if (hangs && this.#othersArePrompt && role === 'leader' && transferee === 0)
      node.transferLeadership().catch(() => {});
    if (hangs === this.#hangs) return;
    this.#hangs = hangs;
    this.#options.onChange();
  }
}
