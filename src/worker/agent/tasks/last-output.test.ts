import { expect, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { lastOutput } from './last-output.ts';

test('the last output keeps the text of a coloured log, without its codes', async () => {
  const executor = {
    async *logs(taskId: string) {
      yield [{ taskId, stream: 'stderr', time: '', text: '\u001b[1;31mERROR\u001b[0m no database\n' }] as const;
    },
  };
  expect(await lastOutput({ executor, clock: new VirtualClock() }, 't', undefined)).toEqual({
    log: 'ERROR no database',
  });
});
