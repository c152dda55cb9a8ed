import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { inBatches } from './batches.ts';

const items = Array.from({ length: 25 }, (_, at) => at);

test('gives the results in the order of the items, whichever ends first', async () => {
  expect(await inBatches(items, async (item) => (item % 2 === 0 ? nextTurn(item) : item))).toEqual(items);
});

test('fails with the error of the first item, after the rest of its batch and before the next batch', async () => {
  const ended: number[] = [];
  const failing = inBatches(items, async (item) => {
    if (item !== 7) await nextTurn();
    ended.push(item);
    if (item === 3 || item === 7) throw new Error(`item ${item}`);
  });
  await expect(failing).rejects.toThrow('item 3');
  expect(new Set(ended)).toEqual(new Set(items.slice(0, 10)));
});
