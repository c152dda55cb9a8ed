import { Readable } from 'node:stream';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { LineSplitter, readUpTo } from './chunks.ts';

const options = { seed: 8, numRuns: 300 };
const texts = fc.string({ unit: fc.constantFrom(...'aü€😀\r\n'), maxLength: 30, size: 'max' });
const cuts = fc.array(fc.nat(80));
const tooLong = () => new Error('too long');

/** Cuts also inside characters, and makes empty chunks. */
function cut(bytes: Buffer, places: readonly number[]): Buffer[] {
  const starts = [0, ...places.toSorted((a, b) => a - b)];
  return starts.map((start, at) => bytes.subarray(start, starts[at + 1]));
}

test('any chunking gives the same bytes up to the limit, and none beyond it', async () => {
  const property = fc.property(texts, cuts, fc.integer({ min: -2, max: 2 }), async (text, places, room) => {
    const bytes = Buffer.from(text);
    const bytesMax = Math.max(0, bytes.length + room);
    const read = await readUpTo(Readable.from(cut(bytes, places)), bytesMax);
    expect(read).toEqual(bytes.length > bytesMax ? undefined : bytes);
  });
  await fc.assert(property, options);
});

test('an endless stream is closed at the limit', async () => {
  const endless = new Readable({ read: () => void endless.push('more') });
  expect(await readUpTo(endless, 100)).toBeUndefined();
  expect(endless.destroyed).toBe(true);
});

test('any chunking gives the same lines, up to the first that is too long', async () => {
  const property = fc.property(texts, cuts, fc.nat(20), (text, places, charsMax) => {
    const splitter = new LineSplitter({ charsMax, tooLong, fatal: true });
    const found: unknown[] = [];
    try {
      for (const chunk of cut(Buffer.from(text), places)) for (const line of splitter.split(chunk)) found.push(line);
      found.push(splitter.rest);
    } catch (error) {
      found.push(error);
    }
    const lines = text.split('\n');
    const long = lines.findIndex((line) => line.length > charsMax);
    expect(found).toEqual(long < 0 ? lines : [...lines.slice(0, long), tooLong()]);
  });
  await fc.assert(property, options);
});

test('bytes that are not UTF-8 are replaced, unless they are fatal', () => {
  const split = (fatal: boolean) => [...new LineSplitter({ charsMax: 9, tooLong, fatal }).split(Buffer.of(0xfc, 0x0a))];
  expect(split(false)).toEqual(['\ufffd']);
  expect(() => split(true)).toThrow('not valid');
});
