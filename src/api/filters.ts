/**
 * The `filters` query parameter, in both forms: `{"name":{"web":true}}` (Go) and `{"name":["web"]}`
 * (other clients).
 */

import { ClusterError, invalid } from '../lib/errors.ts';
import { isRecord } from '../lib/record.ts';
import { durationMs } from '../model/values/duration.ts';
import { parseTime } from './query.ts';

/** Values of one key are alternatives. All keys must match. */
export class Filters {
  readonly #values: ReadonlyMap<string, readonly string[]>;
  readonly #sets = new Map<string, ReadonlySet<string>>();
  readonly #prefixes = new Map<string, (text: string) => boolean>();

  constructor(values: ReadonlyMap<string, readonly string[]>) {
    this.#values = values;
    for (const [key, given] of values) {
      this.#sets.set(key, new Set(given));
      this.#prefixes.set(key, matchPrefixes(given));
    }
  }

  has(key: string): boolean {
    return this.#values.has(key);
  }

  get(key: string): readonly string[] {
    return this.#values.get(key) ?? [];
  }

  /** Whether the key is absent or one of its values satisfies `matches`. */
  any(key: string, matches: (value: string) => boolean): boolean {
    const values = this.#values.get(key);
    return values === undefined || values.some(matches);
  }

  exact(key: string, actual: string): boolean {
    return this.#sets.get(key)?.has(actual) ?? true;
  }

  prefix(key: string, actual: string): boolean {
    return this.#prefixes.get(key)?.(actual) ?? true;
  }

  /** Whether `labels` has every label that the filter gives, each as `k` or `k=v`. */
  labels(key: string, labels: Readonly<Record<string, string>>): boolean {
    return this.get(key).every((wanted) => hasLabel(labels, wanted));
  }

  /**
   * Whether `labels` has all labels of the filter `label`, and not all labels of the filter
   * `label!`.
   */
  selectsLabels(labels: Readonly<Record<string, string>>): boolean {
    return this.labels('label', labels) && !(this.has('label!') && this.labels('label!', labels));
  }

  /**
   * Reads a boolean filter, or returns undefined when the key is absent. Errors: `invalid` unless
   * the value is either true or false.
   */
  flag(key: string): boolean | undefined {
    this.check(key, (value) => ['true', '1', 'false', '0'].includes(value));
    const meant = new Set(this.get(key).map((value) => value === 'true' || value === '1'));
    if (meant.size > 1) throw invalid(`invalid filter '${key}': it cannot be both true and false`);
    return [...meant][0];
  }

  /** Checks the values of a key. Errors: `invalid`, naming the first value that is not valid. */
  check(key: string, isValid: (value: string) => boolean): void {
    const wrong = this.get(key).find((value) => !isValid(value));
    if (wrong !== undefined) throw invalid(`invalid filter '${key}=${wrong}'`);
  }

  /**
   * Returns a matcher for a filter of fixed words, which SwarmKit accepts in upper or lower case.
   * Errors: `invalid`, with SwarmKit's message.
   */
  words(key: string, isKnown: (word: string) => boolean): (actual: string) => boolean {
    const wrong = this.get(key).find((value) => value !== '' && !isKnown(value.toLowerCase()));
    if (wrong !== undefined) throw invalid(`Invalid ${key} filter: '${wrong}'`);
    const words = this.get(key).flatMap((value) => (value === '' ? [] : [value.toLowerCase()]));
    return (actual) => words.length === 0 || words.includes(actual);
  }
}

/** Makes a test for these beginnings whose cost does not grow with their number. */
export function matchPrefixes(prefixes: readonly string[]): (text: string) => boolean {
  const known = new Set(prefixes);
  const lengths = [...new Set(prefixes.map(({ length }) => length))];
  return (text) => lengths.some((length) => length <= text.length && known.has(text.slice(0, length)));
}

function hasLabel(labels: Readonly<Record<string, string>>, wanted: string): boolean {
  const at = wanted.indexOf('=');
  const key = at < 0 ? wanted : wanted.slice(0, at);
  if (!Object.hasOwn(labels, key)) return false;
  return at < 0 || labels[key] === wanted.slice(at + 1);
}

const none = new Filters(new Map());

export function parseFilters(text: unknown, allowed: ReadonlySet<string>): Filters {
  if (typeof text !== 'string' || text === '') return none;
  const values = new Map<string, readonly string[]>();
  for (const [key, given] of Object.entries(parseObject(text))) {
    if (!allowed.has(key)) throw invalid(`invalid filter '${key}'`);
    const list = valuesOf(given);
    if (list.length > 0) values.set(key, list);
  }
  return new Filters(values);
}

function parseObject(text: string): object {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw new ClusterError('invalid', 'invalid filter: not valid JSON', { cause: error });
  }
  if (!isRecord(parsed)) throw invalid('invalid filter: not a JSON object');
  return parsed;
}

function valuesOf(given: unknown): readonly string[] {
  if (given === null) return []; // Go's empty list
  if (Array.isArray(given) && given.every((value) => typeof value === 'string')) return given;
  if (isRecord(given)) return Object.keys(given);
  throw invalid('invalid filter: values must be a list or an object');
}

/**
 * Reads the `until` filter, which is a time or an age, as ms since the epoch. Returns infinity when
 * the filter is absent.
 */
export function untilFilter(filters: Filters, now: number): number {
  const values = filters.get('until');
  if (values.length > 1) throw invalid('more than one until filter specified');
  const [text] = values;
  if (text === undefined) return Number.POSITIVE_INFINITY;
  const age = durationMs(text);
  const at = age === undefined ? parseTime(text) : now - age;
  if (at === undefined) throw invalid(`invalid value for "until": ${JSON.stringify(text)}`);
  return at;
}
