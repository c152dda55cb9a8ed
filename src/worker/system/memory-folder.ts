/** Folders for what must reach no disk. */
import { createHash } from 'node:crypto';
import { chmod, lstat, mkdir, statfs } from 'node:fs/promises';
import { ClusterError } from '../../lib/errors.ts';

const tmpfsMagic = 0x01021994;
const ramfsMagic = 0x858458f6;

/**
 * Returns the name of the folder on a shared tmpfs that contains a daemon's secrets. Each state
 * directory has its own.
 */
export function memoryFolderName(stateDir: string): string {
  return `tscluster-${createHash('sha256').update(stateDir).digest('hex').slice(0, 16)}`;
}

/** Finds a tmpfs that the host already has. */
export async function sharedMemory(): Promise<string | undefined> {
  for (const parent of ['/run', '/dev/shm']) if (await isMemory(parent)) return parent;
  return undefined;
}

export async function isMemory(path: string): Promise<boolean> {
  try {
    const { type } = await statfs(path);
    return type === tmpfsMagic || type === ramfsMagic;
  } catch {
    return false;
  }
}

/**
 * Creates a directory that only this user can enter. Verifies its owner before secrets are written
 * there, because /dev/shm is world-writable.
 */
export async function privateDirectory(path: string): Promise<string> {
  await mkdir(path, { recursive: true, mode: 0o700 });
  const stats = await lstat(path);
  if (!stats.isDirectory() || stats.uid !== process.getuid?.()) {
    throw new ClusterError('permission_denied', `${path} belongs to someone else: secrets cannot be kept there`);
  }
  await chmod(path, 0o700);
  return path;
}
