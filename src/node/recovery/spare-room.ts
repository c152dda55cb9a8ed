/** Room that the daemon sets aside, so that it can work on a full disk: `design/recovery.md`. */
import { existsSync } from 'node:fs';
import { stat, statfs, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { abortable } from '../../lib/abortable.ts';
import { makeFolder } from '../../lib/atomic-file.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { removeTree } from '../../worker/system/files.ts';
import { isDiskFull } from '../../worker/system/full-disk.ts';
import { run } from '../../worker/system/run.ts';

const spare = { bytes: 32e6, inodes: 200 };
/**
 * The free room that a disk needs before the spare room is set aside. With less, the daemon needs
 * what is left.
 */
export const freeToSpare = { bytes: 128e6, inodes: 1_000 };
const checkMs = 2_000;
/**
 * The daemon takes room in pieces, since a task that still writes gets what a piece leaves over. It
 * never takes all, because the operator needs the rest for a start.
 */
const taken = { pieceBytes: 256 * 1024, piecesMax: 32 };

export function spareFolder(dataDir: string): string {
  return join(dataDir, 'spare');
}

export class SpareRoom {
  readonly #dataDir: string;
  readonly #folder: string;
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #closed = new AbortController();
  /**
   * Resolves when the spare room is set aside again. Present only while the daemon uses the spare
   * room.
   */
  #refilled: Promise<void> | undefined;
  /** Resolves when the spare room is whole. Present only while it is not. */
  #filling: Promise<void> | undefined;

  constructor(dataDir: string, log: Log, clock: Clock) {
    this.#dataDir = dataDir;
    this.#folder = spareFolder(dataDir);
    this.#log = log;
    this.#clock = clock;
  }

  /** Sets the room aside, now or as soon as the disk allows it. */
  async open(): Promise<void> {
    const bytes = await this.#measure();
    if (bytes === spare.bytes) return;
    if (await this.#hasRoom()) return this.#fill();
    const filled = this.#fillLater();
    // The empty folder records that the operator has given the room to the daemon.
    if (bytes !== undefined || !existsSync(this.#folder)) return;
    this.#refilled = filled;
    this.#log.warn(this.#describeWait());
  }

  /** See `WithSpareRoom`. */
  async lend<Result>(write: () => Promise<Result>): Promise<Result> {
    for (;;) {
      try {
        return await write();
      } catch (error) {
        if (!isDiskFull(error) || !(await this.#freePiece().catch(() => false))) throw error;
      }
    }
  }

  /**
   * Holds a container's start back while the spare room is in use, because the task that filled the
   * disk would take that room.
   */
  async admit(signal: AbortSignal, explain: (why: string) => void): Promise<void> {
    if (this.#refilled === undefined) return;
    explain(this.#describeWait());
    await abortable(this.#refilled, signal);
  }

  close(): void {
    this.#closed.abort();
  }

  /** Returns the bytes that are set aside, or undefined if their file is gone. */
  async #measure(): Promise<number | undefined> {
    return (await stat(join(this.#folder, 'bytes')).catch(() => undefined))?.size;
  }

  /** Frees some bytes and an inode. Returns false if the daemon has had all that it may take. */
  async #freePiece(): Promise<boolean> {
    const bytes = (await this.#measure()) ?? 0;
    const piece = Math.floor((spare.bytes - bytes) / taken.pieceBytes);
    if (piece >= taken.piecesMax) return false;
    if (this.#filling === undefined) this.#log.warn(`the disk of ${this.#dataDir} is full: using its spare room`);
    await removeTree(join(this.#folder, `${piece}`));
    await truncate(join(this.#folder, 'bytes'), bytes - taken.pieceBytes);
    void this.#fillLater();
    return true;
  }

  #fillLater(): Promise<void> {
    const fill = async (): Promise<void> => {
      do await sleep(this.#clock, checkMs, this.#closed.signal);
      while (!(await this.#hasRoom()));
      await this.#fill();
      this.#refilled = undefined;
      this.#filling = undefined;
    };
    this.#filling ??= fill();
    this.#filling.catch(() => {});
    return this.#filling;
  }

  #describeWait(): string {
    return `the disk of ${this.#dataDir} was full: no container starts until ${freeToSpare.bytes / 1e6} MB and ${freeToSpare.inodes} inodes are free. See "A disk is full" in the runbook`;
  }

  /**
   * Whether the disk has enough free room. The blocks that are reserved for root count as free.
   * Inodes are not checked on btrfs, which reports no number of them.
   */
  #hasRoom(): Promise<boolean> {
    return statfs(this.#dataDir).then(
      ({ bfree, bsize, files, ffree }) =>
        bfree * bsize >= freeToSpare.bytes && (files === 0 || ffree >= freeToSpare.inodes),
      () => false,
    );
  }

  async #fill(): Promise<void> {
    try {
      await makeFolder(this.#folder);
      await Promise.all(Array.from({ length: spare.inodes }, (_, at) => writeFile(join(this.#folder, `${at}`), '')));
      await run('fallocate', ['-l', `${spare.bytes}`, join(this.#folder, 'bytes')]);
    } catch (error) {
      this.#log.warn('no room is set aside for a start on a full disk', { reason: messageOf(error) });
      await removeTree(this.#folder).catch(() => {});
    }
  }
}
