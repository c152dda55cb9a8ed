/** Looks for a program in an image's files, as a runtime does when it starts a process. */
import { lstat } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { resolveInRoot } from '../../storage/rootfs.ts';
import { isMissing } from '../../system/files.ts';

/** What decides where a container's process finds its programs. */
export interface ProgramSearch {
  readonly env: readonly string[];
  readonly cwd: string;
  /** The targets of the container's mounts. */
  readonly mounted: readonly string[];
}

/**
 * Whether the image at `root` has the program in none of the places searched, and no mount covers
 * one of them.
 */
export async function lacksProgram(root: string, program: string, search: ProgramSearch): Promise<boolean> {
  const { env, cwd, mounted } = search;
  const searchPath = env.find((entry) => entry.startsWith('PATH='))?.slice('PATH='.length) ?? '';
  for (const folder of program.includes('/') ? [''] : searchPath.split(':')) {
    const path = posix.resolve(cwd, folder, program);
    const missing = await findMissingPath(root, path);
    if (missing === undefined) return false;
    if (mounted.some((target) => isWithin(path, target) || isWithin(missing, target))) return false;
  }
  return true;
}

/**
 * Returns a path that the image lacks, with the links on its way resolved. Returns undefined if the
 * image has the path, or if a link leads out of the image's files, perhaps into a mount.
 */
async function findMissingPath(root: string, path: string): Promise<string | undefined> {
  const parts = path.split('/').filter((part) => part !== '');
  let folder = root;
  for (const [at, part] of parts.entries()) {
    if (await lstat(join(folder, part)).then(() => false, isMissing))
      return posix.join('/', posix.relative(root, folder), ...parts.slice(at));
    const next = await resolveInRoot(root, parts.slice(0, at + 1).join('/'));
    if (next === undefined) return undefined;
    folder = next;
  }
  return undefined;
}

function isWithin(path: string, target: string): boolean {
  return `${path}/`.startsWith(posix.join('/', target, '/'));
}
