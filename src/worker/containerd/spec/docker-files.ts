/**
 * The files that Docker adds to every container: `/.dockerenv`, by which programs know that they
 * are in one, and `/etc/mtab`. They go into the container's own layer before it is mounted, so a
 * read-only root has them, and no volume gets a copy.
 */
import { chmod, lchown, lstat, mkdir, symlink } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { type RootfsMount, resolveInRoot, withRootfs } from '../../storage/rootfs.ts';
import { isMissing, writeSmallFile } from '../../system/files.ts';

/** A real folder of an image, not a link. The path is relative to the root. */
export interface ImageFolder {
  readonly path: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

export interface DockerFiles {
  readonly needsMarker: boolean;
  /** The folders down to the one that gets `mtab`. Empty: `mtab` is left out. */
  readonly mtabFolders: readonly ImageFolder[];
}

/** Reads what the image lacks. `/etc` may be a link, which resolves within the image. */
export async function planDockerFiles(root: string): Promise<DockerFiles> {
  return { needsMarker: !(await exists(join(root, '.dockerenv'))), mtabFolders: await listMtabFolders(root) };
}

async function listMtabFolders(root: string): Promise<readonly ImageFolder[]> {
  if (!(await exists(join(root, 'etc')))) return [{ path: 'etc', mode: 0o755, uid: 0, gid: 0 }];
  const etc = await resolveInRoot(root, '/etc');
  if (etc === undefined || !(await lstat(etc)).isDirectory() || (await exists(join(etc, 'mtab')))) return [];
  const names = relative(root, etc).split('/');
  return Promise.all(
    names.map(async (_, at) => {
      const path = names.slice(0, at + 1).join('/');
      const { mode, uid, gid } = await lstat(join(root, path));
      return { path, mode: mode & 0o7777, uid, gid };
    }),
  );
}

/**
 * Leaves out the files that the task mounts itself. A mount on the link `mtab` would fail, because
 * the link leads into `/proc`.
 */
export function omitMounted({ needsMarker, mtabFolders }: DockerFiles, targets: readonly string[]): DockerFiles {
  const paths = ['/etc/mtab', `/${mtabFolders.at(-1)?.path}/mtab`];
  return {
    needsMarker: needsMarker && !targets.includes('/.dockerenv'),
    mtabFolders: targets.some((target) => paths.includes(target)) ? [] : mtabFolders,
  };
}

/**
 * Writes Docker's files into a new snapshot. A snapshot of overlayfs needs no mount for that, and
 * so no program.
 */
export function addDockerFiles(files: DockerFiles, mounts: readonly RootfsMount[], scratch: string): Promise<void> {
  const upper = mounts[0]?.options.find((option) => option.startsWith('upperdir='))?.slice('upperdir='.length);
  const write = (layer: string) => writeInto(layer, files);
  return upper === undefined ? withRootfs(mounts, scratch, write, 'rw') : write(upper);
}

/**
 * Writes the files into a layer. Follows no link: the plan names only real folders, and both files
 * are created exclusively.
 */
async function writeInto(layer: string, { needsMarker, mtabFolders }: DockerFiles): Promise<void> {
  if (needsMarker) await writeSmallFile(join(layer, '.dockerenv'), '', { flag: 'wx', mode: 0o755 });
  for (const { path, mode, uid, gid } of mtabFolders) {
    const folder = join(layer, path);
    if (await exists(folder)) continue;
    // The new folder gets the owner and the mode of the image's, because a folder of the upper
    // layer hides those.
    await mkdir(folder);
    await lchown(folder, uid, gid);
    await chmod(folder, mode);
  }
  const etc = mtabFolders.at(-1);
  if (etc !== undefined) await symlink('/proc/mounts', join(layer, etc.path, 'mtab'));
}

/** Whether something has this path. A link counts, wherever it leads. */
async function exists(path: string): Promise<boolean> {
  try {
    await lstat(path);
    return true;
  } catch (error) {
    if (isMissing(error)) return false;
    throw error;
  }
}
