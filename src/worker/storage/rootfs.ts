/** Reads an image's file system from the host. Symlinks resolve within the image. */
import { lstat, readFile, readlink } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { makeFolder } from '../../lib/atomic-file.ts';
import { ClusterError, toClusterError } from '../../lib/errors.ts';
import { isMissing } from '../system/files.ts';
import { start } from '../system/run.ts';

/** A mount as containerd's snapshotters describe it. */
export interface RootfsMount {
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

const linksMax = 64;

/**
 * Calls `work` with the root of the mounted file system. A bind mount uses its source directly.
 * Others are mounted in the private mount namespace of a helper that exits with this process, so
 * mounts never leak. `rw` is not for overlayfs, which is always mounted without its upper layer.
 */
export async function withRootfs<T>(
  mounts: readonly RootfsMount[],
  scratch: string,
  work: (root: string) => Promise<T>,
  access: 'ro' | 'rw' = 'ro',
): Promise<T> {
  const [mount] = mounts;
  if (mount === undefined || mounts.length > 1) {
    throw new ClusterError('unimplemented', `a snapshot of ${mounts.length} mounts is not supported yet`);
  }
  if (mount.type === 'bind') return work(mount.source);
  await makeFolder(scratch, 0o700);
  const { options, directory } = shorten(mount.options);
  const script = 'cd "$4" && mount -t "$1" -o "$2" -- "$3" "$5" && echo $$ && read -r end';
  const args = [mount.type, [access, ...options].join(','), mount.source, directory, scratch];
  const pid = Promise.withResolvers<string>();
  const holder = start('unshare', ['--mount', 'sh', '-c', script, 'sh', ...args], pid.resolve);
  holder.ended.catch((cause: unknown) => {
    const { kind, message } = toClusterError(cause);
    pid.reject(new ClusterError(kind, `mounting the image: ${message}`, { cause }));
  });
  try {
    return await work(`/proc/${await pid.promise}/root${scratch}`);
  } finally {
    holder.end();
    await holder.ended.catch(() => {});
  }
}

/**
 * Rewrites overlay options with paths relative to their common directory, because the kernel takes
 * only one page of options.
 */
function shorten(options: readonly string[]): { options: readonly string[]; directory: string } {
  const lower = options.find((option) => option.startsWith('lowerdir='));
  if (lower === undefined)
    return { options: options.filter((option) => !/^(upperdir|workdir)=/.test(option)), directory: '/' };
  const upper = options.find((option) => option.startsWith('upperdir='))?.slice('upperdir='.length);
  // Read-only needs no upper directory: it becomes the topmost lower one.
  const paths = [...(upper === undefined ? [] : [upper]), ...lower.slice('lowerdir='.length).split(':')];
  let directory = posix.dirname(paths[0] ?? '/');
  while (!paths.every((path) => path.startsWith(`${directory}/`)) && directory !== '/')
    directory = posix.dirname(directory);
  const relative = paths.map((path) => posix.relative(directory, path));
  const others = options.filter((option) => !/^(lowerdir|upperdir|workdir|index)=?/.test(option));
  return { options: [...others, `lowerdir=${relative.join(':')}`], directory };
}

/**
 * Returns the host's path of `path` inside `root`, or undefined if it does not exist there. Never
 * leaves `root`.
 */
export async function resolveInRoot(root: string, path: string): Promise<string | undefined> {
  let pending = path.split('/').filter((part) => part !== '' && part !== '.');
  const resolved: string[] = [];
  for (let links = 0; pending.length > 0;) {
    const [part, ...rest] = pending;
    pending = rest;
    if (part === undefined) break;
    if (part === '..') {
      resolved.pop();
      continue;
    }
    const target = await linkTarget(join(root, ...resolved, part));
    if (target === 'missing') return undefined;
    if (target === undefined) {
      resolved.push(part);
      continue;
    }
    links += 1;
    if (links > linksMax) return undefined;
    if (target.link.startsWith('/')) resolved.length = 0;
    pending = [...target.link.split('/').filter((piece) => piece !== '' && piece !== '.'), ...pending];
  }
  return join(root, ...resolved);
}

async function linkTarget(path: string): Promise<'missing' | { link: string } | undefined> {
  try {
    const stats = await lstat(path);
    return stats.isSymbolicLink() ? { link: await readlink(path) } : undefined;
  } catch (error) {
    if (isMissing(error)) return 'missing';
    throw error;
  }
}

/** Reads a text file of the image. Returns an empty text if the image has no such file. */
export async function readInRoot(root: string, path: string): Promise<string> {
  const found = await resolveInRoot(root, path);
  if (found === undefined) return '';
  const stats = await lstat(found);
  if (!stats.isFile() || stats.size > 4 * 1024 * 1024) return '';
  return readFile(found, 'utf8');
}
