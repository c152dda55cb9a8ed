import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { newestLines } from './logs.ts';

test('the page gets the end of a flood of lines without a gap, and then the error', async () => {
  const clock = new VirtualClock();
  async function* flood() {
    for (let at = 0; at < 20_000; at++) yield { at, taskId: 't', text: '' };
    throw new Error('broken');
  }
  const times: number[] = [];
  const read = async () => {
    for await (const { at } of newestLines(flood(), clock)) times.push(at);
  };
  await expect(clock.settle(read())).rejects.toThrow('broken');
  expect(times.length).toBeLessThan(2_000);
  expect([times.at(-1_000), times.at(-1)]).toEqual([19_000, 19_999]);
});
