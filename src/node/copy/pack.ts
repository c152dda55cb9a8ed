/**
 * Makes a tar archive of files that may change meanwhile. Names have one Latin-1 character for each
 * byte, as in `lib/tar.ts`.
 */
import {
  type BigIntStats,
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
} from 'node:fs';
import { blockBytes, padding, type TarEntry, tarHeader, toBytes } from '../../lib/tar.ts';
import { cannot, hasCode } from './failure.ts';

const chunkBytes = 256 * 1024;

/**
 * Yields an archive of `path`, which gets the name `name` in the archive. No link below `path` is
 * followed.
 */
export function* pack(path: string, name: string): Generator<Buffer> {
  yield* packEntry(path, name, new Map());
  yield Buffer.alloc(2 * blockBytes);
}

/**
 * Yields the entry for `path` and all entries below it. For each file with several names,
 * `firstNames` has the name that was packed first, by device and inode.
 */
function* packEntry(path: string, name: string, firstNames: Map<string, string>): Generator<Buffer> {
  const bytes = toBytes(path);
  try {
    const stats = lstatSync(bytes, { bigint: true });
    if (stats.isFile()) {
      yield* packFile(bytes, name, firstNames);
    } else if (stats.isSymbolicLink()) {
      yield header(stats, { name, type: 'link', target: readlinkSync(bytes, 'latin1') });
    } else if (stats.isDirectory()) {
      const children = readdirSync(bytes, 'latin1').sort();
      yield header(stats, { name: below(name, ''), type: 'folder' });
      for (const child of children) {
        try {
          yield* packEntry(below(path, child), below(name, child), firstNames);
        } catch (error) {
          // The child was removed after the folder was listed.
          if (!hasCode((error as Error).cause, 'ENOENT')) throw error;
        }
      }
    } else if (!stats.isSocket()) {
      yield header(stats, { name, type: stats.isFIFO() ? 'pipe' : stats.isBlockDevice() ? 'block' : 'character' });
    }
  } catch (error) {
    throw cannot('read', path, error);
  }
}

function* packFile(path: Buffer, name: string, firstNames: Map<string, string>): Generator<Buffer> {
  // The flags guard against a link or a pipe that has taken the file's place.
  const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const stats = fstatSync(file, { bigint: true });
    if (!stats.isFile()) throw new Error('it was replaced during the copy; try again');
    const inode = `${stats.dev} ${stats.ino}`;
    const target = firstNames.get(inode);
    if (target !== undefined && stats.nlink > 1) return yield header(stats, { name, type: 'hardLink', target });
    if (stats.nlink > 1) firstNames.set(inode, name);
    const size = Number(stats.size);
    yield header(stats, { name, type: 'file', size });
    for (let left = size; left > 0;) {
      const chunk = Buffer.allocUnsafe(Math.min(left, chunkBytes));
      const count = readSync(file, chunk);
      if (count === 0) throw new Error('it became shorter during the copy; try again');
      left -= count;
      yield chunk.subarray(0, count);
    }
    if (size % blockBytes > 0) yield padding(size);
  } finally {
    closeSync(file);
  }
}

function below(folder: string, child: string): string {
  return folder.endsWith('/') ? `${folder}${child}` : `${folder}/${child}`;
}

function header(stats: BigIntStats, own: Pick<TarEntry, 'name' | 'type'> & Partial<TarEntry>): Buffer {
  const device = Number(stats.rdev & 0xffff_ffffn);
  return tarHeader({
    mode: Number(stats.mode) & 0o7777,
    uid: Number(stats.uid),
    gid: Number(stats.gid),
    size: 0,
    modifiedAt: Math.max(0, Number(stats.mtimeMs / 1000n)),
    target: '',
    // Linux has the major number between the two parts of the minor one.
    major: (device >>> 8) & 0xfff,
    minor: (device & 0xff) | ((device >>> 12) & 0xfff00),
    ...own,
  });
}
