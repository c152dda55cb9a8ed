/**
 * Unpacks what travels with a deploy (`model/services/packed-files.ts`). It never follows a link.
 */
import { chmod, lchown, lstat, mkdir, symlink, writeFile } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { Readable } from 'node:stream';
import { invalid } from '../../lib/errors.ts';
import { readTar, toBytes } from '../../lib/tar.ts';
import { quote } from '../../lib/text.ts';
import { packedRoot } from '../../model/services/packed-files.ts';

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/** Unpacks the archive at `path`, which must not exist. Errors: `invalid`, and the disk's. */
export async function unpackFiles(archive: Buffer, path: string, { uid, gid }: Owner): Promise<void> {
  const folders = new Set<string>();
  const paths = new Set<string>();
  for await (const { entry, content } of readTar(Readable.from([archive]))) {
    const { name, type, mode } = entry;
    const isInside =
      name === packedRoot ? type !== 'link' : folders.has(posix.dirname(name)) && name === posix.normalize(name);
    const isUsable = type === 'link' ? entry.target !== '' : type === 'file' || type === 'folder';
    if (!isInside || !isUsable || name.endsWith('/') || paths.has(name))
      throw invalid(`the files of a mount have the unusable entry ${quote(name)}: deploy the stack again`);
    paths.add(name);
    const target = Buffer.concat([Buffer.from(path), toBytes(name.slice(packedRoot.length))]);
    // Each of these calls fails if the name is taken.
    if (type === 'folder') await mkdir(target);
    else if (type === 'link') await symlink(toBytes(entry.target), target);
    else await writeFile(target, content, { flag: 'wx' });
    if (type === 'folder') folders.add(name);
    await lchown(target, uid, gid);
    if (type !== 'link') await chmod(target, mode & 0o777);
  }
}

/**
 * Creates a mount point in unpacked files, because the runtime cannot make one in a read-only
 * folder. `inner` is relative to `folder`.
 */
export async function addMountPoint(folder: string, inner: string, isFolder: boolean): Promise<void> {
  const names = inner.split('/');
  let path = folder;
  for (const [at, name] of names.entries()) {
    if (!(await lstat(path)).isDirectory()) return;
    path = join(path, name);
    if (await lstat(path).catch(() => undefined)) continue;
    await (isFolder || at < names.length - 1 ? mkdir(path) : writeFile(path, '', { flag: 'wx' }));
    await chmod(path, 0o755);
  }
}
