/**
 * The files of a volume in memory, as one text that moves and backups can carry. Each line has a
 * path, a tab and that file's text. A text without a tab stands for any files, and has no path.
 */

import { posix } from 'node:path';

/** The texts by their paths, which have no slash at either end. */
export type MemoryFiles = ReadonlyMap<string, string>;

export function parseFiles(text = ''): MemoryFiles {
  if (!text.includes('\t')) return new Map(text === '' ? [] : [['', text]]);
  return new Map(
    text.split('\n').map((line) => {
      const [path = '', content = ''] = line.split('\t');
      return [path, content];
    }),
  );
}

export function formatFiles(files: MemoryFiles): string {
  if (files.size === 1 && files.has('')) return files.get('') ?? '';
  return [...files].map(([path, content]) => `${path}\t${content}`).join('\n');
}

/** Returns the rest of `path` after `folder`. Undefined: it lies outside. */
export function findPathBelow(folder: string, path: string): string | undefined {
  const rest = posix.relative(posix.join('/', folder), posix.join('/', path));
  return rest === '..' || rest.startsWith('../') ? undefined : rest;
}

/** Selects the files at or below a folder, with their paths from there. */
export function selectFolder(files: MemoryFiles, folder: string): MemoryFiles {
  return new Map(
    [...files].flatMap(([path, content]) => {
      const rest = findPathBelow(folder, path);
      return rest === undefined ? [] : [[rest, content] as const];
    }),
  );
}

/** Whether the files may have something at this path. */
export function hasPath(files: MemoryFiles, path: string): boolean {
  return files.has('') || selectFolder(files, path).size > 0;
}
