/** The rules of a `.dockerignore` file, which differ from git's: each begins at the top. Pure. */

import { posix } from 'node:path';

/** The last rule decides that fits `path`, which is relative to the context, or a folder of it. */
export function isIgnored(rules: string, path: string): boolean {
  const last = rules
    .split('\n')
    .filter((line) => !line.startsWith('#'))
    .map((line) => line.trim())
    .findLast((line) => fits(line.replace(/^!\s*/, ''), path));
  return last !== undefined && !last.startsWith('!');
}

/** Writes the rule that ignores just this path. */
export function writeRule(path: string): string {
  return path.replace(/[*?[\]\\]/g, '\\$&').replace(/^[#!]/, '\\$&');
}

const wildcards: Readonly<Record<string, string>> = { '**/': '(.*/)?', '**': '.*', '*': '[^/]*', '?': '[^/]' };

function fits(pattern: string, path: string): boolean {
  const source = posix
    .normalize(pattern)
    .replace(/^\/|\/$/g, '')
    .replace(/\*\*\/?|\[[^\]]+\]|\\?./g, (part) =>
      part.startsWith('[') ? part : (wildcards[part] ?? part.slice(-1).replace(/\W/, '\\$&')),
    );
  try {
    return new RegExp(`^${source}(/|$)`).test(path);
  } catch {
    return false; // The builder reports a malformed rule.
  }
}
