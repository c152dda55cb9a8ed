/** The functions that every Go template has, and those that Docker adds. */
import { invalid } from './errors.ts';
import { goText, printf, toNumber } from './go-print.ts';
import { isRecord } from './record.ts';

type TemplateFunction = (...args: unknown[]) => unknown;

export const builtins: Readonly<Record<string, TemplateFunction>> = {
  println: (...args) => `${args.map(goText).join(' ')}\n`,
  print: (...args) => args.map((arg, at) => (needsBlank(args, at) ? ' ' : '') + goText(arg)).join(''),
  printf: (format, ...args) => printf(goText(format), args),
  len: fixed((value) => (isRecord(value) ? Object.keys(value) : itemsOf(value ?? [])).length),
  index: (value, ...keys) => keys.reduce((at, key) => indexInto(at, key), value),
  slice: (value, ...bounds) => slice(value, bounds),
  eq: (first, ...rest) => {
    if (rest.length === 0) throw invalid('missing argument for comparison');
    return rest.some((other) => isSame(first, other));
  },
  ne: fixed((first, second) => !isSame(first, second)),
  lt: fixed((first, second) => compare(first, second) < 0),
  le: fixed((first, second) => compare(first, second) <= 0),
  gt: fixed((first, second) => compare(first, second) > 0),
  ge: fixed((first, second) => compare(first, second) >= 0),
  and: (...args) => args.find((arg, at) => !truthy(arg) || at === args.length - 1),
  or: (...args) => args.find((arg, at) => truthy(arg) || at === args.length - 1),
  not: fixed((value) => !truthy(value)),
};

/** The functions of Docker's `--format` and log tags. */
export const dockerFunctions: typeof builtins = {
  ...builtins,
  json: fixed((value) => JSON.stringify(value === undefined ? null : value)),
  join: fixed((list, separator) => (Array.isArray(list) ? list.map(goText).join(textOf(separator)) : textOf(list))),
  split: fixed((text, separator) => textOf(text).split(textOf(separator))),
  upper: fixed((text) => textOf(text).toUpperCase()),
  lower: fixed((text) => textOf(text).toLowerCase()),
  title: fixed((text) => textOf(text).replace(/(?<![\p{L}\p{N}_])\p{L}/gu, (first) => first.toUpperCase())),
  pad: fixed((text, left, right) => {
    const body = textOf(text);
    return body === '' ? '' : `${' '.repeat(count(left))}${body}${' '.repeat(count(right))}`;
  }),
  truncate: fixed((text, size) => textOf(text).slice(0, count(size))),
};

/** Makes a function refuse more or fewer arguments than it declares. */
function fixed(run: TemplateFunction): TemplateFunction {
  return (...args) => {
    if (args.length !== run.length) throw invalid(`wrong number of args: want ${run.length} got ${args.length}`);
    return run(...args);
  };
}

/** The API leaves out an empty text or list, which Go's types have all the same. */
function textOf(value: unknown): string {
  return goText(value ?? '');
}

/** Go's `print` separates two arguments if neither is a text. */
function needsBlank(args: readonly unknown[], at: number): boolean {
  return at > 0 && typeof args[at - 1] !== 'string' && typeof args[at] !== 'string';
}

/** A width written in a template; bounded, so that no template can ask for gigabytes. */
function count(value: unknown): number {
  const size = Number(value);
  if (!Number.isInteger(size) || size < 0 || size > 10_000) throw invalid(`invalid width ${goText(value)}`);
  return size;
}

/** Returns the items of a list, or the bytes of a text, which is what Go counts. */
function itemsOf(value: unknown): readonly unknown[] | Buffer {
  if (Array.isArray(value)) return value;
  if (typeof value === 'string') return Buffer.from(value);
  throw invalid(`${goText(value)} is not a list or a text`);
}

function position(value: unknown, max: number): number {
  const at = toNumber(value);
  if (!Number.isInteger(at) || at < 0 || at > max) throw invalid(`index out of range: ${goText(value)}`);
  return at;
}

/**
 * An absent key gives Go's zero value, which in a map of texts is the empty text. The API leaves
 * out an empty map, so an absent one counts as such a map.
 */
function indexInto(value: unknown, key: unknown): unknown {
  if (value === undefined || value === null) return typeof key === 'string' ? '' : undefined;
  if (!isRecord(value)) {
    const items = itemsOf(value);
    return items[position(key, items.length - 1)];
  }
  const name = goText(key);
  if (Object.hasOwn(value, name)) return value[name];
  return Object.values(value).every((item) => typeof item === 'string') ? '' : undefined;
}

function slice(value: unknown, bounds: readonly unknown[]): unknown {
  if (bounds.length > 2) throw invalid('slice takes a start and an end, and no capacity');
  const items = itemsOf(value ?? []);
  const end = position(bounds[1] ?? items.length, items.length);
  const start = position(bounds[0] ?? 0, end);
  return items instanceof Buffer ? items.toString('utf8', start, end) : items.slice(start, end);
}

/** Whether two values are equal. As in Go, comparing the text "1" with the number 1 is an error. */
function isSame(first: unknown, second: unknown): boolean {
  if (typeof first !== typeof second && first !== undefined && second !== undefined)
    throw invalid(`incompatible types for comparison: ${JSON.stringify(first)} and ${JSON.stringify(second)}`);
  return first === second;
}

function compare(first: unknown, second: unknown): number {
  if (typeof first === 'number' || typeof second === 'number') return toNumber(first ?? 0) - toNumber(second ?? 0);
  const [left, right] = [textOf(first), textOf(second)];
  return left < right ? -1 : left > right ? 1 : 0;
}

export function truthy(value: unknown): boolean {
  if (Array.isArray(value)) return value.length > 0;
  if (isRecord(value)) return Object.keys(value).length > 0;
  return Boolean(value);
}
