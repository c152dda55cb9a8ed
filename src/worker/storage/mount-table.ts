/** The host's mount table. Reading it never accesses the mounted file systems. */
import { readFile } from 'node:fs/promises';
import { isNetworkFileSystem } from '../../model/values/volume-options.ts';

export interface MountEntry {
  readonly path: string;
  readonly type: string;
}

export async function mountTable(): Promise<readonly MountEntry[]> {
  return parseMountTable(await readFile('/proc/self/mountinfo', 'utf8'));
}

/**
 * Parses mountinfo, whose lines read `36 35 98:0 / PATH rw,noatime master:1 - TYPE SOURCE rw`: see
 * proc_pid_mountinfo(5).
 */
export function parseMountTable(text: string): readonly MountEntry[] {
  return text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => {
      const words = line.split(' ');
      return { path: unescaped(words[4] ?? ''), type: words[words.indexOf('-') + 1] ?? '' };
    });
}

/**
 * Decodes a path of the mount table, in which spaces, tabs, newlines and backslashes are octal
 * numbers.
 */
function unescaped(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
}

/** Whether this is a network or FUSE file system, where calls may block indefinitely. */
export function isRemote({ type }: MountEntry): boolean {
  return isNetworkFileSystem(type);
}

/** Lists the mount points at or below `folder`, newest first. */
export function listMountsIn(folder: string, mounts: readonly MountEntry[]): readonly string[] {
  return mounts
    .map(({ path }) => path)
    .filter((path) => path === folder || path.startsWith(`${folder}/`))
    .reverse();
}
