import { afterEach, expect, test } from 'vitest';
import { assert, checkStored, onBrokenInvariant } from '../../lib/assert.ts';
import { silentLog } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { handleBugs } from './bugs.ts';

afterEach(() =>
  onBrokenInvariant((error) => {
    throw error;
  }),
);

function setUp() {
  const logged: unknown[] = [];
  const ended: string[] = [];
  const log = { ...silentLog, error: (text: string) => logged.push(text) };
  handleBugs(log, ({ message }) => ended.push(message));
  return { logged, ended };
}

test('a broken invariant ends the daemon, also in a loop that tries again after errors', async () => {
  const { logged, ended } = setUp();
  const clock = new VirtualClock();
  const tries: unknown[] = [];
  const onError = (error: unknown) => {
    if (tries.push(error) < 3) loop.trigger();
  };
  const loop = new Loop(clock, () => assert(false, 'a count is -1'), onError);
  loop.trigger();
  await clock.advance(0);
  expect(tries).toHaveLength(3);
  expect(ended).toEqual(['a count is -1']);
  expect(logged).toHaveLength(1);
});

test('an invalid stored object stops no leader: it is logged once, and the object is left out', () => {
  const { logged, ended } = setUp();
  const left = ['slot 1', 'slot 2', 'slot 1'].filter((slot) => checkStored(false, `${slot} would get 2 tasks`));
  expect(left).toEqual([]);
  expect(logged).toHaveLength(2);
  expect(ended).toEqual([]);
});
