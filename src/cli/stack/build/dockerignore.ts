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
  const last = listRules(rules).findLast((line) => fits(line.replace(exception, ''), path, '(/|$)'));
  return last !== undefined && !last.startsWith('!');
}

/**
 * Whether a rule with `!` asks for this file. A rule for one of its parent folders does not: it
 * says nothing of a key that lies there.
 */
export function isAskedFor(rules: string, path: string): boolean {
  return listRules(rules).some((line) => exception.test(line) && fits(line.replace(exception, ''), path, '$'));
}

/** Writes the rule that ignores just this path. */
export function writeRule(path: string): string {
  return path.replace(/[*?[\]\\]/g, '\\$&').replace(/^[#!]/, '\\$&');
}

const exception = /^!\s*/;

function listRules(rules: string): readonly string[] {
  return rules
    .split('\n')
    .filter((line) => !line.startsWith('#'))
    .map((line) => line.trim());
}

const wildcards: Readonly<Record<string, string>> = { '**/': '(.*/)?', '**': '.*', '*': '[^/]*', '?': '[^/]' };

function fits(pattern: string, path: string, end: string): boolean {
  const source = posix
    .normalize(pattern)
    .replace(/^\/|\/$/g, '')
    .replace(/\*\*\/?|\[[^\]]+\]|\\?./g, (part) =>
      part.startsWith('[') ? part : (wildcards[part] ?? part.slice(-1).replace(/\W/, '\\$&')),
    );
  try {
    return new RegExp(`^${source}${end}`).test(path);
  } catch {
    return false; // The builder reports a malformed rule.
  }
}
