import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { answerRead, type LogPart } from './log-read.ts';

const query = { stdout: true, stderr: true, follow: false, tail: -1, since: 0, until: 0 };

test('long lines of many tasks arrive whole, each in a part of its own', async () => {
  const text = `${'x'.repeat(200_000)}\n`;
  const sent: LogPart[] = [];
  const clock = new VirtualClock();
  const executor = {
    async *logs(taskId: string) {
      yield [{ taskId, stream: 'stdout', time: '', text }] as const;
    },
  };
  const to = { clock, signal: new AbortController().signal, send: async (part) => void sent.push(part) };
  await clock.settle(answerRead(executor, { id: 's', taskIds: [...'abcdefgh'], query }, to));
  expect(sent.pop()).toEqual({ id: 's', lines: [], end: '' });
  const lengths = sent.map(({ lines }) => lines.map((line) => line.text.length));
  expect(lengths).toEqual(Array(8).fill([text.length]));
});
