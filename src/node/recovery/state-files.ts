/**
 * Automatic backups: two a day, kept for a week. Every manager keeps its own, so one lost disk
 * never loses them all. They remain after the node leaves its cluster.
 */

import { createReadStream } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { makeFolderDurably, writeAtomically } from '../../lib/atomic-file.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { headBytesMax } from '../../pki/backup.ts';

export interface BackupsOptions {
  readonly directory: string;
  readonly clock: Clock;
  readonly log: Log;
  /** Checks a backup's header. False if it is from another cluster or predates a key change. */
  readonly isUsable: (head: Buffer) => boolean;
  /** Makes a backup. Errors: `unavailable` while there is no majority. */
  readonly make: () => Promise<AsyncIterable<Uint8Array>>;
}

const everyMs = 12 * 3600_000;
const retainedMax = 14;
const checkIntervalMs = 60_000;
/** `2026-12-21T06-40-45Z.backup`: the names sort chronologically. */
const namePattern = /^(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\d)Z\.backup$/;

export class Backups {
  readonly #options: BackupsOptions;
  readonly #writes = new SerialQueue();
  #cancel: Cancel = () => {};
  #isRunning = false;
  #problem = '';

  constructor(options: BackupsOptions) {
    this.#options = options;
  }

  /** Why the last backup failed; empty if it succeeded. */
  get problem(): string {
    return this.#problem;
  }

  start(): void {
    this.stop();
    this.#isRunning = true;
    this.#cancel = this.#options.clock.timer(checkIntervalMs, () => void this.#check());
  }

  /** Stops the schedule. A backup that is being written is completed, unless the process ends. */
  stop(): void {
    this.#isRunning = false;
    this.#cancel();
  }

  async #check(): Promise<void> {
    await this.keepIfDue();
    if (this.#isRunning) this.start();
  }

  /** Writes a backup if one is due. A failure is not thrown, but becomes the `problem`. */
  keepIfDue(): Promise<void> {
    return this.#writes.run(() => this.#writeIfDue()).catch((error) => this.#failed(error));
  }

  /** Writes a backup, and returns its path. */
  keep(chunks: AsyncIterable<Uint8Array>): Promise<string> {
    return this.#writes.run(() => this.#write(chunks));
  }

  async #writeIfDue(): Promise<void> {
    const { directory, clock, isUsable, make } = this.#options;
    const recent = (await this.#names()).findLast((name) => isRecent(name, clock.now()));
    if (recent !== undefined && isUsable(await readHead(join(directory, recent)))) return;
    await this.#write(await make());
    this.#problem = '';
  }

  async #write(chunks: AsyncIterable<Uint8Array>): Promise<string> {
    const { directory, clock } = this.#options;
    await makeFolderDurably(directory, 0o700);
    const stamp = new Date(clock.now()).toISOString().slice(0, 19).replaceAll(':', '-');
    const path = join(directory, `${stamp}Z.backup`);
    await writeAtomically(path, chunks, { shared: true });
    // The new file is kept out of the removal, because it has the earliest name after the clock was
    // set back.
    const others = (await this.#names()).filter((name) => !name.startsWith(stamp));
    for (const name of others.slice(0, 1 - retainedMax)) await rm(join(directory, name), { force: true });
    return path;
  }

  async #names(): Promise<readonly string[]> {
    const names = await readdir(this.#options.directory).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return [];
      throw error;
    });
    return names.filter((name) => namePattern.test(name)).sort();
  }

  #failed(error: unknown): void {
    const reason = messageOf(error);
    if (reason === this.#problem) return;
    this.#problem = reason;
    this.#options.log.warn('the backup of the cluster has to wait', { reason });
  }
}

/**
 * Whether a backup is younger than the interval. A backup from the future is not recent: the clock
 * was wrong when it was written.
 */
function isRecent(name: string, now: number): boolean {
  const [, hour, minute, second] = namePattern.exec(name) ?? [];
  const madeAt = Date.parse(`${hour}:${minute}:${second}Z`);
  return madeAt <= now && now < madeAt + everyMs;
}

function readHead(path: string): Promise<Buffer> {
  return buffer(createReadStream(path, { end: headBytesMax }));
}
