/** The port `StartProbes` on containerd and the host's file systems. */
import { open, statfs } from 'node:fs/promises';
import { toClusterError } from '../../../lib/errors.ts';
import type { DiskStock, NodeImages, StartProbes } from '../../executor/port.ts';
import type { Containerd } from '../client.ts';
import { reserveBytes } from '../images/disk-reserve.ts';

/** The free space that a disk needs if pulls keep no reserve on it. Hardly any image is smaller. */
const leastBytes = 5e6;
/**
 * The errors that show a broken disk. Others, such as a lack of rights, say nothing about the disk.
 */
const diskErrors = ['EIO', 'EROFS'];

export class HostProbes implements StartProbes {
  readonly #containerd: Containerd;
  readonly #disks: NodeImages['disks'];
  #pulled: (hadRoom: boolean) => void = () => {};

  /** The first disk that `disks` returns is that of the data directory. */
  constructor(containerd: Containerd, disks: NodeImages['disks']) {
    this.#containerd = containerd;
    this.#disks = disks;
  }

  askRuntime(): Promise<unknown> {
    return this.#containerd.probe();
  }

  async measureDisks(): Promise<readonly DiskStock[]> {
    const stocks = (await this.#disks()).map(async (disk, at) => {
      const { files, ffree } = await statfs(disk.path);
      // btrfs reports 0 free inodes of 0.
      const freeInodes = files === 0 ? Number.POSITIVE_INFINITY : ffree;
      return { ...disk, freeInodes, neededBytes: at === 0 && disk.hasImages ? reserveBytes : leastBytes };
    });
    return Promise.all(stocks);
  }

  /**
   * Tests whether the disk takes writes. It sets the folder's times to what they are, so that it
   * leaves no file among containerd's.
   */
  async touchDisk(path: string): Promise<void> {
    try {
      await using folder = await open(path, 'r');
      const { atime, mtime } = await folder.stat();
      await folder.utimes(atime, mtime);
      await folder.sync();
    } catch (error) {
      if (diskErrors.includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
    }
  }

  onPull(handle: (hadRoom: boolean) => void): void {
    this.#pulled = handle;
  }

  notePull(error: unknown): void {
    if (error === undefined || isLackOfRoom(error)) this.#pulled(error === undefined);
  }
}

/**
 * Whether a pull failed for lack of space: the reserve has refused it, or it met ENOSPC, for which
 * containerd has no status of its own.
 */
function isLackOfRoom(error: unknown): boolean {
  const { kind, retryable, message } = toClusterError(error);
  return (kind === 'exhausted' && !retryable) || message.includes('no space left on device');
}
