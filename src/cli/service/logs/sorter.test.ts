import { tmpdir } from 'node:os';
import { expect, test } from 'vitest';
import { LogSorter } from './sorter.ts';

const lines = Array.from({ length: 50 }, (_, at) => ({ key: `${(at * 7) % 10}`, text: `é ${at}\n` }));

test.each([
  ['on disk', tmpdir(), 100, true],
  ['at the limit of runs', tmpdir(), 2, false],
  ['without a disk', '/dev/null', 100, false],
])('%s, it keeps every line, and the order of equal ones', async (_, folder, runsMax, hasRoom) => {
  const sorter = new LogSorter(folder, { runChars: 2_000, runsMax });
  const [answers, sorted] = [[], []];
  for (const line of lines) answers.push(await sorter.add([line]));
  for await (const batch of sorter.take()) sorted.push(...batch);
  expect(answers.every(Boolean)).toBe(hasRoom);
  expect(sorted).toEqual(lines.toSorted((a, b) => a.key.localeCompare(b.key)));
  expect(await sorter.take().next()).toMatchObject({ done: true });
});
