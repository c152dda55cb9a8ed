/**
 * A folder of the real file system that knows what a power cut would leave of it. It assumes the
 * least that POSIX promises: a file keeps the content of its last sync, and a folder the names of
 * its last sync. It sees the syncs of this process, and not those of the programs that it starts.
 */
import {
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
} from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished, vi } from 'vitest';

/** The inodes of a folder's entries, by name. */
type Entries = ReadonlyMap<string, number>;

/** Lists the files that this process has open with `O_DSYNC`, whose every write is a sync. */
function listSyncedInodes(): readonly number[] {
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      const flags = Number.parseInt(/^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8'))[1], 8);
      return flags & constants.O_DSYNC ? statSync(`/proc/self/fd/${fd}`).ino : [];
    } catch {
      return []; // the descriptor of the listing itself is closed by now
    }
  });
}

export class SyncedDisk {
  readonly root = mkdtempSync(join(tmpdir(), 'tscluster-synced-'));
  /** By inode, what its last sync has stored. */
  readonly #stored = new Map<number, Buffer | Entries>();
  /** An open file keeps its inode, so that no later file is taken for it. */
  readonly #pins: number[] = [];

  /** Makes an empty folder, and watches the syncs until the end of the test. */
  static async watch(): Promise<SyncedDisk> {
    const disk = new SyncedDisk();
    const handle = await open(disk.root);
    await handle.close();
    const prototype = Object.getPrototypeOf(handle);
    const spies = ['sync', 'datasync'].map((method) => {
      const sync = prototype[method];
      return vi.spyOn(prototype, method).mockImplementation(async function (this: FileHandle) {
        const [{ ino }, content] = [fstatSync(this.fd), disk.#read(`/proc/self/fd/${this.fd}`)];
        await sync.call(this);
        disk.#stored.set(ino, content);
      });
    });
    onTestFinished(() => {
      for (const spy of spies) spy.mockRestore();
      for (const fd of disk.#pins) closeSync(fd);
      rmSync(disk.root, { recursive: true });
    });
    return disk;
  }

  /** Lists each path that a power cut at this moment could change, and how. */
  listAtRisk(): readonly string[] {
    return this.#listAtRisk('.', listSyncedInodes());
  }

  #listAtRisk(path: string, syncedInodes: readonly number[]): string[] {
    const { ino } = statSync(join(this.root, path));
    const now = this.#read(join(this.root, path));
    const stored = this.#stored.get(ino);
    if (Buffer.isBuffer(now))
      return syncedInodes.includes(ino) || now.equals(stored ?? Buffer.of()) ? [] : [`${path} loses content`];
    const names = new Set([...now.keys(), ...(stored?.keys() ?? [])]);
    return [...names].sort().flatMap((name) => {
      if (!now.has(name)) return `${join(path, name)} returns`;
      if (now.get(name) !== stored?.get(name)) return `${join(path, name)} is lost`;
      return this.#listAtRisk(join(path, name), syncedInodes);
    });
  }

  #read(path: string): Buffer | Entries {
    this.#pins.push(openSync(path, 'r'));
    if (!statSync(path).isDirectory()) return readFileSync(path);
    const entries = readdirSync(path).map((name) => [
      name,
      lstatSync(join(path, name), { throwIfNoEntry: false })?.ino,
    ]);
    return new Map(entries);
  }
}
