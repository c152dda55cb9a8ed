import { expect, test } from 'vitest';
import { inParts } from './request.ts';

test.each([
  [0, []],
  [500, [500]],
  [1_001, [500, 500, 1]],
])('%i values are each asked for once, in parts that are sent together', async (count, sizes) => {
  const values = Array.from({ length: count }, (_, at) => `id${at}`);
  const sent: number[] = [];
  const listing = inParts([...values, ...values], async (part) => {
    sent.push(part.length);
    return part;
  });
  expect(sent).toEqual(sizes);
  expect(await listing).toEqual(values);
});
