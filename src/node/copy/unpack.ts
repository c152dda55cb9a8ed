/**
 * Unpacks a tar archive by Docker's rules. It follows the links that it meets on the way to an
 * entry, so only a process whose root is the container's may call it. Names have one Latin-1
 * character for each byte, as in `lib/tar.ts`.
 */
import {
  chmodSync,
  closeSync,
  lchownSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { rm } from 'node:fs/promises';
import { posix } from 'node:path';
import { invalid } from '../../lib/errors.ts';
import { readTar, type TarEntry, toBytes } from '../../lib/tar.ts';
import { cannot, hasCode, quoted } from './failure.ts';

export interface UnpackOptions {
  /**
   * The owner for all entries. If undefined, entries keep the owners that the archive gives them.
   */
  readonly owner: { readonly uid: number; readonly gid: number } | undefined;
  /** Refuses to replace a folder by something else, and the reverse. */
  readonly keepsTypes: boolean;
  /** The temporary name that an entry has until it is complete. */
  readonly draftName: string;
  /** The system call, which Node.js lacks. */
  mknod(path: Buffer, mode: number, device: number): void;
}

const specialModes = { pipe: 0o010000, character: 0o020000, block: 0o060000 };
const setuidAndSetgid = 0o6000;
/** The most folders whose times are restored. Further folders get the time of the copy. */
const folderTimesMax = 100_000;

/**
 * Unpacks the archive into `folder`. After a failure, the earlier entries stay, and no entry is
 * left half written. Errors: `invalid`.
 */
export async function unpack(archive: AsyncIterable<Buffer>, folder: string, options: UnpackOptions): Promise<void> {
  const folderTimes = new Map<string, number>();
  for await (const { entry, content } of readTar(archive)) {
    const path = inside(folder, entry.name);
    if (path === inside(folder, '.')) {
      if (entry.type === 'folder') continue;
      throw invalid(`cannot overwrite directory ${quoted(folder)} with non-directory ${quoted(entry.name)}`);
    }
    const target = entry.type === 'hardLink' ? inside(folder, entry.target) : entry.target;
    await place(path, { ...entry, target, ...options.owner }, content, options).catch((error: unknown) => {
      throw cannot('write', path, error);
    });
    folderTimes.delete(path);
    if (entry.type === 'folder' && folderTimes.size < folderTimesMax) folderTimes.set(path, entry.modifiedAt);
  }
  // The times of folders are set last, because each new entry has changed the time of its folder.
  for (const [path, time] of folderTimes) {
    try {
      lutimesSync(toBytes(path), time, time);
    } catch {
      // A later entry or the container has removed the folder.
    }
  }
}

function inside(folder: string, name: string): string {
  const clean = posix.normalize(name);
  if (`${clean}/`.startsWith('../')) throw invalid(`the entry ${quoted(name)} is outside of ${quoted(folder)}`);
  return posix.resolve(folder, `./${clean}`);
}

async function place(path: string, entry: TarEntry, content: AsyncIterable<Buffer>, options: UnpackOptions) {
  const bytes = toBytes(path);
  const isFolder = entry.type === 'folder';
  const old = lstatSync(bytes, { throwIfNoEntry: false });
  const changesType = old !== undefined && old.isDirectory() !== isFolder;
  if (changesType && options.keepsTypes) {
    const [was, is] = isFolder ? ['non-directory', 'directory'] : ['directory', 'non-directory'];
    throw invalid(`cannot overwrite ${was} ${quoted(path)} with ${is} ${quoted(entry.name)}`);
  }
  if (old === undefined) mkdirSync(toBytes(posix.dirname(path)), { recursive: true, mode: 0o755 });
  if (isFolder && old?.isDirectory() === true) return setAttributes(bytes, entry);
  const draft = toBytes(posix.join(posix.dirname(path), options.draftName));
  try {
    await create(draft, entry, content, options);
    setAttributes(draft, entry);
    if (changesType) await rm(bytes, { recursive: true });
    renameSync(draft, bytes);
    // The draft is removed, because a rename does nothing if both names are links to the same file.
    if (entry.type === 'hardLink') await rm(draft, { force: true });
  } catch (error) {
    await rm(draft, { force: true, recursive: true }).catch(() => {}); // the first error says more
    throw error;
  }
}

async function create(path: Buffer, entry: TarEntry, content: AsyncIterable<Buffer>, { mknod }: UnpackOptions) {
  const { type, target, major, minor } = entry;
  if (type === 'folder') return mkdirSync(path, 0o700);
  if (type === 'link') return symlinkSync(toBytes(target), path);
  if (type === 'hardLink') return linkSync(toBytes(target), path);
  if (type !== 'file') return mknod(path, specialModes[type], (minor % 256) + 256 * (major + 4096 * (minor >>> 8)));
  const file = openSync(path, 'wx', 0o600);
  try {
    for await (const chunk of content) writeFileSync(file, chunk);
  } finally {
    closeSync(file);
  }
}

function setAttributes(path: Buffer, { type, uid, gid, mode, modifiedAt }: TarEntry): void {
  if (type === 'hardLink') return;
  let allowed = mode;
  try {
    lchownSync(path, uid, gid);
  } catch (error) {
    // NFS with `root_squash` and FAT let root write, but choose the owner themselves.
    if (!hasCode(error, 'EPERM')) throw error;
    allowed &= ~setuidAndSetgid;
  }
  // A new owner clears the setuid bit, so the mode comes second.
  if (type !== 'link') chmodSync(path, allowed);
  lutimesSync(path, modifiedAt, modifiedAt);
}
