/**
 * A user may mount a disk at a volume's folder. All copies of that volume then lie on its disk,
 * beside `_data`: they need its room, and a rename cannot leave it.
 */
import { constants, copyFile, realpath, stat, statfs, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { DiskRoom } from '../../model/messages/node-request.ts';
import { isVolumeName } from '../../model/values/volume-options.ts';
import { isMissing, removeTree } from '../system/files.ts';
import { isDiskFull } from '../system/full-disk.ts';
import { measureRoom } from './confined.ts';
import { mountTable } from './mount-table.ts';

const spareBytes = 256 * 1024;

/** Lists the names of the volumes that have a disk of their own. */
export async function listVolumesOnOwnDisks(directory: string): Promise<readonly string[]> {
  // The mount table has real paths, and the data directory may be a symlink.
  const real = await realpath(directory).catch((error: unknown) => {
    if (!isMissing(error)) throw error;
  });
  const names = (await mountTable()).flatMap(({ path }) => (dirname(path) === real ? basename(path) : []));
  return [...new Set(names)].filter(isVolumeName);
}

/** Returns the volume's folder if that is a disk of its own, and otherwise `directory`. */
export async function findDisk(directory: string, name: string): Promise<string> {
  return (await listVolumesOnOwnDisks(directory)).includes(name) ? join(directory, name) : directory;
}

/**
 * Sets room aside on the volume's own disk, if it has one, for the mark that it needs to leave that
 * disk. The daemon's spare room is on another.
 */
export async function setRoomAside(directory: string, name: string): Promise<void> {
  if ((await findDisk(directory, name)) === directory) return;
  // The file may exist, and a disk that is full must not keep a task from starting.
  await writeFile(join(directory, name, 'spare'), Buffer.alloc(spareBytes), { flag: 'wx' }).catch(() => {});
}

/** Runs a write, and repeats it without the file of `setRoomAside` if the disk is full. */
export async function writeWithOwnRoom(directory: string, name: string, write: () => Promise<void>): Promise<void> {
  try {
    await write();
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    await removeTree(join(directory, name, 'spare'));
    await write();
  }
}

/** Whether a copy beside the volume's `_data` shares its blocks. One caller at a time may ask. */
export async function hasReflinks(folder: string): Promise<boolean> {
  const [from, to] = [join(folder, 'reflink.from'), join(folder, 'reflink.to')];
  try {
    if ((await stat(folder)).dev !== (await stat(join(folder, '_data'))).dev) return false;
    await writeFile(from, '');
    await copyFile(from, to, constants.COPYFILE_FICLONE_FORCE);
    return true;
  } catch {
    return false; // also on a full disk, where the copy fails with its own reason
  } finally {
    await Promise.allSettled([from, to].map(removeTree));
  }
}

/**
 * Chooses the disk for a volume's snapshot: the volume's own, or that of `directory`. Without
 * reflinks, the volume's own disk has no room for a copy once it is half full. A backup that failed
 * from then on would cost more than the room on the other disk.
 */
export async function chooseSnapshotDisk(directory: string, name: string): Promise<string> {
  const disk = await findDisk(directory, name);
  if (disk === directory || (await hasReflinks(disk))) return disk;
  const [{ blocks, bfree, bsize }, own, other] = await Promise.all([
    statfs(disk),
    measureRoom(disk),
    measureRoom(directory),
  ]);
  const usable = ({ freeBytes, reserveBytes }: DiskRoom) => freeBytes - reserveBytes;
  return usable(own) >= Math.min((blocks - bfree) * bsize, usable(other)) ? disk : directory;
}
