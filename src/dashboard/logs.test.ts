import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { newestLines, searchLogs } from './logs.ts';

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

test('a search finds a line behind thousands of later ones, and says what it lacks', async () => {
  async function* logsWithPast(_kind, _id, { tail }) {
    const frames = Array.from({ length: 3_000 }, (_, at) => ({
      payload: Buffer.from(`${new Date(at).toJSON()} com.docker.swarm.task.id=t ${at === 7 ? 'Denied' : 'fine'}\n`),
    }));
    yield tail === 'all' ? frames : frames.slice(-tail);
    throw new Error('n2 is away');
  }
  const client = { services: { inspect: async () => ({}) }, logsWithPast };
  const search = (text: string) => searchLogs(client, { service: 's', text }, new VirtualClock());
  expect(await search('denied')).toEqual({ lines: [{ at: 7, taskId: 't', text: 'Denied' }], warnings: ['n2 is away'] });
  const { lines, warnings } = await search('');
  expect([lines[0].at, warnings[1]]).toEqual([2_000, expect.stringContaining('only the last 1000')]);
});
