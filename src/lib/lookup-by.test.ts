import { expect, test, vi } from 'vitest';
import { lookupBy } from './lookup-by.ts';

test('looking up every item of a list reads each key once, and the first of equal keys wins', () => {
  const keyOf = vi.fn(({ name }) => name);
  const find = lookupBy(keyOf);
  const list = Array.from({ length: 1_000 }, (_, at) => ({ name: String(at % 500), at }));
  for (const { name, at } of list) expect(find(list, name).at).toBe(at % 500);
  expect(keyOf).toHaveBeenCalledTimes(1_000);
  expect([find(list, 'absent'), find(undefined, '0'), find(list.slice(1), '0').at]).toEqual([
    undefined,
    undefined,
    500,
  ]);
});
