/** What the properties of parsers share: their seed, and the ways to cut and damage an input. */
import * as fc from 'fast-check';
import { test } from 'vitest';
import { ClusterError, type ErrorKind } from '../../src/lib/errors.ts';
import { setOwn } from '../../src/lib/record.ts';
import { isAll } from './tier.ts';

const seed = 20270105;

/** Declares a test that checks the claim on seeded inputs. `npm run test:all` tries thirty times as many. */
export function holds<T>(claim: string, inputs: fc.Arbitrary<T>, check: (input: T) => unknown, count = 300): void {
  test(claim, () =>
    fc.assert(
      fc.property(inputs, async (input) => void (await check(input))),
      { seed, numRuns: isAll ? 30 * count : count },
    ),
  );
}

/** Texts made of up to ten of these parts. */
export function textOf(...parts: string[]): fc.Arbitrary<string> {
  return fc.array(fc.constantFrom(...parts), { maxLength: 10 }).map((all) => all.join(''));
}

/** Returns the result, or the refusal. Any other error is thrown, also a crash that was wrapped as a refusal. */
export async function catchRefusal<T>(kinds: readonly ErrorKind[], work: () => T): Promise<Awaited<T> | ClusterError> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof ClusterError && kinds.includes(error.kind))) throw error;
    if (/call stack|Cannot (read prop|convert)|is not (a function|iterable)/.test(error.message)) throw error;
    return error;
  }
}

/** The lengths of chunks, for `cutIntoChunks`. */
export const chunkLengths = fc.array(fc.oneof(fc.integer({ min: 1, max: 3000 }), fc.constantFrom(1, 511, 512, 513)), {
  minLength: 1,
  maxLength: 4,
});

/** Yields the bytes in chunks of these lengths, over and over. One of 100 bytes after each round bounds their number. */
export async function* cutIntoChunks(bytes: Buffer, lengths: readonly number[]): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes.length;)
    for (const length of [...lengths, 100]) if (at < bytes.length) yield bytes.subarray(at, (at += length));
}

/** The bytes with a few of them replaced, or without their end. */
export function damageBytes(inputs: fc.Arbitrary<Buffer>): fc.Arbitrary<Buffer> {
  const changes = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 });
  return fc.tuple(inputs, changes, fc.option(fc.nat(), { freq: 2 })).map(([input, changed, end]) => {
    const bytes = Buffer.from(input);
    for (const [at, value] of changed) bytes[at % bytes.length] = value;
    return end === null ? bytes : bytes.subarray(0, end % bytes.length);
  });
}

export type Path = readonly string[];

/** Lists the path of each value in a document, without the document's own. */
export function listPaths(document: unknown): Path[] {
  if (typeof document !== 'object' || document === null || Buffer.isBuffer(document)) return [];
  return Object.entries(document).flatMap(([key, value]) => [[key], ...listPaths(value).map((path) => [key, ...path])]);
}

export function getAt(document: unknown, path: Path): unknown {
  return path.reduce((value, key) => value[key], document);
}

/** Returns a copy of the document with this value at the path. */
export function replaceAt<T>(document: T, [key, ...rest]: Path, value: unknown): T {
  if (key === undefined) return value as T;
  const copy = Array.isArray(document) ? [...document] : { ...document };
  setOwn(copy, key, replaceAt(document[key], rest, value));
  return copy as T;
}

/** Values of every JSON type, with those that parsers tend to forget. JSON has Infinity as `1e999`. */
export const oddValues = fc.oneof(
  fc.constantFrom(null, true, false, 0, -1, 0.5, 2 ** 53, 1e21, 1e308, Infinity, -Infinity),
  fc.constantFrom('', '1', '__proto__', 'constructor', 'a\r\nb', '\0', '€', 'x'.repeat(2000)),
  fc.constantFrom([], [null], [[]], ['a'], {}, { length: 1 }, { toString: 1 }, JSON.parse('{"__proto__":{"a":1}}')),
  fc.jsonValue({ maxDepth: 2 }),
);

/** The document with one value replaced or removed, or with a key that every object inherits. */
export function damageDocument<T>(documents: fc.Arbitrary<T>): fc.Arbitrary<T> {
  const inherited = fc.option(fc.constantFrom('__proto__', 'constructor', 'toString', 'toJSON'), { freq: 2 });
  const values = fc.option(oddValues, { nil: undefined });
  return documents.chain((document) =>
    fc.tuple(fc.constantFrom(...listPaths(document)), inherited, values).map(([path, key, value]) => {
      const parent = path.slice(0, -1);
      const isAdded = key !== null && !Array.isArray(getAt(document, parent));
      return replaceAt(document, isAdded ? [...parent, key] : path, value);
    }),
  );
}

/** Writes JSON, and keeps the numbers that `JSON.stringify` turns into null. */
export function writeJson(document: unknown): string {
  return JSON.stringify(document, (_, value) =>
    value === Infinity || value === -Infinity ? JSON.rawJSON(`${Math.sign(value)}e999`) : value,
  );
}
