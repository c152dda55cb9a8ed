/**
 * Patterns in filters. Docker's are Go's regular expressions, and RE2 has their syntax. It never
 * backtracks, but a large pattern times many names is still long work, so the time for matching has
 * a limit too.
 */
import { RE2JS, RE2JSSyntaxException } from 're2js';
import type { Clock } from '../lib/clock.ts';
import { invalid } from '../lib/errors.ts';

const patternCharsMax = 512;
/**
 * The time limit for all patterns of one filter together. The daemon does nothing else while it
 * matches.
 */
const workMsMax = 500;

type Matcher = (text: string) => boolean;

/**
 * Returns a matcher that says whether one of the patterns is found in a text, or true if there are
 * no patterns. As in Docker, a malformed pattern matches only itself. Errors, also of the matcher:
 * `invalid` beyond the limits.
 */
export function patternMatcher(patterns: readonly string[], clock: Clock): Matcher {
  if (patterns.length === 0) return () => true;
  let workMs = 0;
  const timed = <T>(work: () => T): T => {
    if (workMs > workMsMax) throw invalid('invalid filter: its patterns take too long to match; use simpler ones');
    const start = clock.monotonic();
    const result = work();
    workMs += clock.monotonic() - start;
    return result;
  };
  const matchers = patterns.map((pattern): Matcher => {
    if (/^[\w/-]*$/.test(pattern)) return (text) => text.includes(pattern);
    const compiled = timed(() => compile(pattern));
    return (text) => text === pattern || timed(() => compiled?.test(text) === true);
  });
  return (text) => matchers.some((matches) => matches(text));
}

function compile(pattern: string): RE2JS | undefined {
  if (pattern.length > patternCharsMax) {
    throw invalid(`invalid filter: a pattern has more than ${patternCharsMax} characters; use a shorter one`);
  }
  try {
    return RE2JS.compile(pattern);
  } catch (error) {
    if (error instanceof RE2JSSyntaxException) return undefined;
    throw error;
  }
}

/**
 * Converts a shell's wildcards to a pattern that must match a whole text. `*` and `?` do not match
 * a `/`.
 */
export function wildcardPattern(wildcards: string): string {
  const pattern = wildcards.replace(/\[[^\][]+\]|\\?./gs, (part) => {
    if (part === '*' || part === '?') return part === '*' ? '[^/]*' : '[^/]';
    return part.length > 2 ? part : RE2JS.quote(part.slice(-1));
  });
  return `^${pattern}$`;
}
