import { expect, test } from 'vitest';
import { deferred } from '../../../lib/deferred.ts';
import { realClock } from '../../../lib/real.ts';
import { ourRules, Watch } from './watch.ts';

/** A clock that gives its timers to the test. */
function handClock() {
  let next = deferred<{ readonly delayMs: number; readonly run: () => void }>();
  const timer = (delayMs: number, run: () => void) => {
    next.resolve({ delayMs, run });
    return () => {};
  };
  const take = async () => {
    const set = await next.promise;
    next = deferred();
    return set;
  };
  return { clock: { ...realClock, timer }, take };
}

const removal = (rule: string) => `echo 'delete rule ${rule} handle 7'`;

test('removals of our rules are reported once, until it is started again; those of others and of single ports are not', async () => {
  const { clock, take } = handClock();
  let changes = 0;
  const rules = ['inet filter input', 'ip tsc p_12345678', 'ip tsc nat', 'ip tsc forward'];
  const program = `sh -c "${rules.map(removal).join(';')}; exec sleep 60"`;
  const watch = new Watch(clock, { ...ourRules, program }, () => (changes += 1));
  for (const count of [1, 2]) {
    watch.start();
    watch.start();
    const { delayMs, run } = await take();
    expect([delayMs, changes]).toEqual([500, count - 1]);
    run();
    expect(changes).toBe(count);
  }
  watch.stop();
});

test('the end of the program counts as a change, soon at first and then less often', async () => {
  const { clock, take } = handClock();
  let changes = 0;
  const watch = new Watch(clock, { ...ourRules, program: 'true' }, () => (changes += 1));
  for (const expectedMs of [500, 1_000]) {
    watch.start();
    const { delayMs, run } = await take();
    expect(delayMs).toBe(expectedMs);
    run();
  }
  expect(changes).toBe(2);
  watch.stop();
});
