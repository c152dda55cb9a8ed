/**
 * The rules of a `.dockerignore` file, which differ from git's: each rule begins at the top of the
 * context. Pure.
 */

import { posix } from 'node:path';

/**
 * Whether the rules ignore `path`, which is relative to the context. The last rule that fits the
 * path, or one of its parent folders, decides.
 */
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
