/**
 * The folder with a node's past logs. It keeps the logs within their age and budget, even without a
 * manager, and remembers since when they are complete: design/logs.md.
 */
import { appendFile, rename, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder, writeAtomically } from '../../../lib/atomic-file.ts';
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import { SerialQueue } from '../../../lib/serial-queue.ts';
import { logRetentionLabel } from '../../../model/cluster/labels.ts';
import type { DiskRoom } from '../../../model/images/blob-store.ts';
import { dictionary, record, wholeNumber } from '../../../model/values/parse.ts';
import { namesIn, readJson } from '../../system/files.ts';
import { chooseRemovals, computeBudget, type PastFile } from './budget.ts';

export interface PastFolderOptions {
  readonly directory: string;
  readonly clock: Clock;
  readonly log: Log;
  /** For tests. */
  readonly measureDisk?: () => Promise<DiskRoom>;
}

interface State {
  readonly retentionMs: number;
  /** When this node began to keep past logs. */
  readonly beganAt: number;
  /** For each group, the time up to which something is missing. */
  readonly lostAt: Readonly<Record<string, number>>;
}

const stateName = 'state.json';
const time = wholeNumber(0, Date.UTC(9_999, 0));
const readState = record<State>({ retentionMs: time, beganAt: time, lostAt: dictionary(time) });
/** `GROUP.ADDED_AT`, and whatever the owner appends. */
const namePattern = /^([\w-]+)\.(\d+)(?:\.[\w-]+)*$/;
const sweepEveryMs = 60_000;

export class PastFolder {
  readonly clock: Clock;
  /** The budget as of the last sweep. 0: nothing is kept. */
  budgetBytes = 0;
  readonly #options: PastFolderOptions;
  readonly #files = new Map<string, PastFile>();
  readonly #changes = new SerialQueue();
  /** The bytes that were added since the last sweep. */
  #addedBytes = 0;
  #warnedAt = Number.NEGATIVE_INFINITY;
  #state: State;
  #savedState: State | undefined;
  #cancelTimer: Cancel | undefined;

  constructor(options: PastFolderOptions) {
    this.#options = options;
    this.clock = options.clock;
    this.#state = this.#createState();
  }

  get retentionMs(): number {
    return this.#state.retentionMs;
  }

  /** Reads the folder and begins to sweep it. Like every change here, it only logs its errors. */
  async open(): Promise<void> {
    await this.#change(async () => {
      for (const name of await namesIn(this.#options.directory)) await this.#index(name);
      const stored = await readJson(this.getPath(stateName));
      if (stored !== undefined) this.#state = this.#savedState = readState(stored);
    });
    await this.sweep();
    this.#sweepLater();
  }

  async close(): Promise<void> {
    this.#cancelTimer?.();
    await this.#change(() => this.#save());
  }

  getPath(name: string): string {
    return join(this.#options.directory, name);
  }

  /** Lists the files of a group in the order in which they were added. */
  list(group: string): readonly PastFile[] {
    return [...this.#files.values()].filter((file) => file.group === group).sort((a, b) => a.addedAt - b.addedAt);
  }

  listGroups(): readonly string[] {
    return [...new Set([...[...this.#files.values()].map(({ group }) => group), ...Object.keys(this.#state.lostAt)])];
  }

  getLostAt(group: string): number {
    return this.#state.lostAt[group] ?? 0;
  }

  getWholeSince(group: string): number {
    return Math.max(this.#state.beganAt, this.getLostAt(group));
  }

  noteLoss(group: string, at: number): void {
    if (at > this.getLostAt(group)) this.#state = { ...this.#state, lostAt: { ...this.#state.lostAt, [group]: at } };
  }

  /** Moves a file into the folder. Returns false if that has failed. */
  adopt(path: string, name: string): Promise<boolean> {
    return this.#add(name, (target) => rename(path, target));
  }

  /**
   * Appends to a file, which need not exist. Returns false if that has failed, perhaps after a part
   * was written.
   */
  append(name: string, text: string): Promise<boolean> {
    return this.#add(name, (target) => appendFile(target, text, { mode: 0o600 }));
  }

  async setRetention(retentionMs: number): Promise<void> {
    if (retentionMs === this.retentionMs) return;
    this.#state = { ...this.#state, retentionMs };
    await this.sweep();
  }

  async removeGroups(groups: readonly string[]): Promise<void> {
    if (groups.length === 0) return;
    const removed = new Set(groups);
    await this.#change(async () => {
      await this.#remove([...this.#files.values()].filter(({ group }) => removed.has(group)));
      const others = Object.entries(this.#state.lostAt).filter(([group]) => !removed.has(group));
      this.#state = { ...this.#state, lostAt: Object.fromEntries(others) };
    });
  }

  /** Deletes everything, and keeps nothing more until the next cluster has said for how long. */
  async clear(): Promise<void> {
    await this.setRetention(0);
    this.#state = { ...this.#createState(), retentionMs: 0 };
  }

  async sweep(): Promise<void> {
    await this.#change(async () => {
      const { directory, measureDisk } = this.#options;
      this.#addedBytes = 0;
      await makeFolder(directory, 0o700);
      const disk = await (measureDisk?.() ?? measureRoom(directory));
      this.budgetBytes = this.retentionMs === 0 ? 0 : computeBudget(disk);
      const removals = chooseRemovals([...this.#files.values()], this.clock.now() - this.retentionMs, this.budgetBytes);
      for (const { group, writtenAt } of removals) this.noteLoss(group, writtenAt);
      // The loss is recorded first, unless the disk is too full for that.
      await this.#save().finally(() => this.#remove(removals));
    });
  }

  #sweepLater(): void {
    this.#cancelTimer = this.clock.timer(sweepEveryMs, () => {
      this.#sweepLater();
      if (this.#changes.size < 2) void this.sweep(); // they would pile up while the disk hangs
    });
  }

  #createState(): State {
    return { retentionMs: logRetentionLabel.read({}), beganAt: this.clock.now(), lostAt: {} };
  }

  async #add(name: string, write: (path: string) => Promise<void>): Promise<boolean> {
    const group = namePattern.exec(name)?.[1];
    if (group === undefined) return false;
    const isAdded =
      this.budgetBytes > 0 && (await this.#change(() => write(this.getPath(name)).finally(() => this.#index(name))));
    if (!isAdded) this.noteLoss(group, this.clock.now());
    if (this.#addedBytes > this.budgetBytes / 16) await this.sweep();
    return isAdded;
  }

  async #index(name: string): Promise<void> {
    const [, group, addedAt] = namePattern.exec(name) ?? [];
    const file = await stat(this.getPath(name)).catch(() => undefined);
    if (group === undefined || file?.isFile() !== true) return;
    this.#addedBytes += file.size - (this.#files.get(name)?.bytes ?? 0);
    this.#files.set(name, {
      name,
      group,
      addedAt: Number(addedAt),
      writtenAt: Math.ceil(file.mtimeMs),
      bytes: file.size,
    });
  }

  async #remove(files: readonly PastFile[]): Promise<void> {
    for (const { name } of files) {
      await rm(this.getPath(name), { force: true });
      this.#files.delete(name);
    }
  }

  async #save(): Promise<void> {
    const state = this.#state;
    if (state !== this.#savedState) await writeAtomically(this.getPath(stateName), JSON.stringify(state));
    this.#savedState = state;
  }

  async #change(work: () => Promise<void>): Promise<boolean> {
    try {
      await this.#changes.run(work);
      return true;
    } catch (error) {
      const { log, directory } = this.#options;
      if (this.clock.monotonic() - this.#warnedAt < sweepEveryMs) return false;
      this.#warnedAt = this.clock.monotonic();
      log.warn('cannot keep past logs: check that their disk works and has space', {
        directory,
        error: messageOf(error),
      });
      return false;
    }
  }
}

async function measureRoom(directory: string): Promise<DiskRoom> {
  const { bavail, blocks, bsize } = await statfs(directory);
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
}
