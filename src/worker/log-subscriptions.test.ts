import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import type { AgentMessage } from '../model/assignment.ts';
import { LogSubscriptions } from './log-subscriptions.ts';

const query = { stdout: true, stderr: true, follow: false, tail: -1, since: 0, until: 0 };

test('long lines of many tasks arrive whole, each in a message of its own', async () => {
  const text = `${'x'.repeat(200_000)}\n`;
  const sent: AgentMessage[] = [];
  const clock = new VirtualClock();
  const executor = {
    async *logs(taskId: string) {
      yield { taskId, stream: 'stdout', time: '', text } as const;
    },
  };
  const subscriptions = new LogSubscriptions({ executor, clock, send: (message) => sent.push(message) > 0 });
  subscriptions.open('s', [...'abcdefgh'], query);
  await clock.until(() => sent.at(-1)?.kind === 'logEnd');
  const lengths = sent.flatMap((one) => (one.kind === 'log' ? [one.lines.map((line) => line.text.length)] : []));
  expect(lengths).toEqual(Array(8).fill([text.length]));
});
