/** The functions that every Go template has, and the way in which Go prints and compares values. */
import { invalid } from './errors.ts';
import { isRecord } from './record.ts';

export const builtins: Readonly<Record<string, (...args: unknown[]) => unknown>> = {
  println: (...args) => `${args.map(goText).join(' ')}\n`,
  print: (...args) => args.map(goText).join(''),
  printf: (format, ...args) => printf(goText(format), args),
  len: (value) =>
    Array.isArray(value) || typeof value === 'string' ? value.length : Object.keys(isRecord(value) ? value : {}).length,
  index: (value, ...keys) => keys.reduce((at, key) => indexInto(at, key), value),
  eq: (first, ...rest) => rest.some((other) => isSame(first, other)),
  ne: (first, second) => !isSame(first, second),
  lt: (first, second) => compare(first, second) < 0,
  le: (first, second) => compare(first, second) <= 0,
  gt: (first, second) => compare(first, second) > 0,
  ge: (first, second) => compare(first, second) >= 0,
  and: (...args) => args.find((arg, at) => !truthy(arg) || at === args.length - 1),
  or: (...args) => args.find((arg, at) => truthy(arg) || at === args.length - 1),
  not: (value) => !truthy(value),
};

/** The functions of Docker's `--format` and log tags. */
export const dockerFunctions: typeof builtins = {
  ...builtins,
  json: (value) => JSON.stringify(value === undefined ? null : value),
  join: (list, separator) => (Array.isArray(list) ? list.map(goText).join(goText(separator)) : goText(list)),
  split: (text, separator) => goText(text).split(goText(separator)),
  upper: (text) => goText(text).toUpperCase(),
  lower: (text) => goText(text).toLowerCase(),
  title: (text) => goText(text).replace(/(^|\s)\S/g, (first) => first.toUpperCase()),
  pad: (text, left, right) => {
    const body = goText(text);
    return body === '' ? '' : `${' '.repeat(count(left))}${body}${' '.repeat(count(right))}`;
  },
  truncate: (text, size) => goText(text).slice(0, count(size)),
};

/** A width written in a template; bounded, so that no template can ask for gigabytes. */
function count(value: unknown): number {
  const size = Number(value);
  if (!Number.isInteger(size) || size < 0 || size > 10_000) throw invalid(`invalid width ${goText(value)}`);
  return size;
}

function indexInto(value: unknown, key: unknown): unknown {
  if (value === undefined || value === null) return undefined;
  if (Array.isArray(value) || typeof value === 'string') {
    const at = Number(key);
    if (!Number.isInteger(at) || at < 0 || at >= value.length) throw invalid(`index out of range: ${goText(key)}`);
    return value[at];
  }
  if (!isRecord(value)) throw invalid(`can't index ${goText(value)}`);
  const name = goText(key);
  return Object.hasOwn(value, name) ? value[name] : undefined;
}

/** Whether two values are equal. As in Go, comparing the text "1" with the number 1 is an error. */
function isSame(first: unknown, second: unknown): boolean {
  if (typeof first !== typeof second && first !== undefined && second !== undefined)
    throw invalid(`incompatible types for comparison: ${JSON.stringify(first)} and ${JSON.stringify(second)}`);
  return first === second;
}

function compare(first: unknown, second: unknown): number {
  if (typeof first === 'number' && typeof second === 'number') return first - second;
  const [left, right] = [goText(first), goText(second)];
  return left < right ? -1 : left > right ? 1 : 0;
}

/**
 * Formats as Go's `printf` does. Widths have three digits at most, so that no template can ask for
 * gigabytes.
 */
function printf(format: string, args: unknown[]): string {
  let used = 0;
  return format.replace(/%(-?)(\d{0,3})([sdvqt%])/g, (_, left: string, width: string, verb: string) => {
    if (verb === '%') return '%';
    const value = args[used++];
    const text = verb === 'q' ? JSON.stringify(goText(value)) : goText(value);
    const size = Number(width);
    return left === '-' ? text.padEnd(size) : text.padStart(size);
  });
}

export function truthy(value: unknown): boolean {
  if (Array.isArray(value)) return value.length > 0;
  if (isRecord(value)) return Object.keys(value).length > 0;
  return Boolean(value);
}

/** Formats a value as Go prints it with %v: `[a b]`, `map[k:v]`. */
export function goText(value: unknown): string {
  if (value === undefined || value === null) return '<no value>';
  if (Array.isArray(value)) return `[${value.map(goText).join(' ')}]`;
  if (isRecord(value)) {
    const parts = Object.keys(value)
      .sort()
      .map((key) => `${key}:${goText(value[key])}`);
    return `map[${parts.join(' ')}]`;
  }
  return String(value);
}
