import { describe, expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { type Parts, runParts } from './parts.ts';

function world() {
  const ended = Promise.withResolvers<Error | undefined>();
  const clock = new VirtualClock();
  const events: string[] = [];
  const part = (name: string) => async () => void events.push(`${name} stopped`);
  const run = (start: (parts: Parts) => Promise<void>) =>
    runParts(start, { ended: ended.promise, clock, log: { ...silentLog, error: (text) => events.push(text) } });
  return { ended, clock, events, part, run };
}

describe('the parts of a process', () => {
  test('are stopped in reverse when it has to end', async () => {
    const { ended, events, part, run } = world();
    const over = run(async ({ add }) => {
      add(part('disk'));
      add(part('network'));
      ended.resolve(undefined);
    });
    await over;
    expect(events).toEqual(['network stopped', 'disk stopped']);
  });

  test('that were started are stopped when the next one cannot start, and the reason is reported', async () => {
    const { events, part, run } = world();
    const start = async ({ add }: Parts) => {
      add(part('network'));
      throw new Error('the port is taken');
    };
    await expect(run(start)).rejects.toThrow('the port is taken');
    expect(events).toEqual(['network stopped']);
  });

  test('are stopped in the middle of a start that never ends, and nothing is started afterwards', async () => {
    const { ended, events, part, run } = world();
    const waits = Promise.withResolvers<void>();
    const starting = Promise.withResolvers<void>();
    const over = run(async ({ add }) => {
      add(part('network'));
      starting.resolve();
      await waits.promise;
      add(part('node'));
      events.push('node started');
    });
    await starting.promise;
    ended.resolve(undefined);
    await over;
    waits.resolve();
    await new Promise(setImmediate);
    expect(events).toEqual(['network stopped']);
  });

  test('that do not stop, or badly, hold up neither the others nor the end', async () => {
    const { ended, clock, events, part, run } = world();
    const over = run(async ({ add }) => {
      add(() => new Promise(() => {}));
      add(part('network'));
      add(() => Promise.reject(new Error('no')));
      ended.resolve(new Error('out of memory'));
    });
    const failed = expect(over).rejects.toThrow('out of memory');
    await new Promise(setImmediate);
    await clock.advance(10_000);
    await failed;
    expect(events).toEqual(['stopping', 'network stopped', 'some part does not stop']);
  });
});
