import { expect, test } from 'vitest';
import { realClock } from '../../../lib/real.ts';
import { anything, firewallRules, routing, Watch } from './watch.ts';

/** A clock that gives its timers to the test. */
function handClock() {
  let next = Promise.withResolvers<{ readonly delayMs: number; readonly run: () => void }>();
  const timer = (delayMs: number, run: () => void) => {
    next.resolve({ delayMs, run });
    return () => {};
  };
  const take = async () => {
    const set = await next.promise;
    next = Promise.withResolvers();
    return set;
  };
  return { clock: { ...realClock, timer }, take };
}

test.each([
  ['delete rule ip tsc forward handle 7', true],
  ['delete rule ip6 tsc guard handle 7', true],
  ['delete rule inet filter input handle 7', false],
  ['add chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }', false],
  ['delete table inet tsc-of-another', false],
])('%s is reported, as a change of our rules: %s', async (line, expected) => {
  const { clock, take } = handClock();
  const changes: boolean[] = [];
  const program = `sh -c "echo '${line}'; exec sleep 60"`;
  const watch = new Watch(clock, { ...firewallRules, program }, (mayBeOurs) => changes.push(mayBeOurs));
  watch.start();
  const { delayMs, run } = await take();
  expect([delayMs, changes]).toEqual([500, []]);
  run();
  expect(changes).toEqual([expected]);
  watch.stop();
});

test('what changes with every task, and the elements of sets, are not reported', () => {
  const lines = [
    'delete rule ip tsc p_12345678 handle 7',
    'add rule ip tsc forward accept',
    'add table ip tsc',
    'add element inet f2b-table banned { 192.0.2.7 }',
    '# new generation 7 by process 8 (nft)',
  ];
  expect(lines.filter((line) => firewallRules.matters.test(line))).toEqual([]);
});

test.each([
  ['inet all forwarding off ', 'ours'],
  ['10.0.1.0/24 dev eth1 proto kernel scope link src 10.0.1.2 ', 'foreign'],
  ['Deleted local 10.0.1.2 dev eth1 table local proto kernel scope host src 10.0.1.2 ', 'foreign'],
  ['inet all forwarding on ', null],
  ['inet veth0 forwarding off rp_filter off mc_forwarding off ', null],
  ['Deleted 172.28.1.2 dev tscg12345678 proto 116 scope link ', null],
  ['172.28.2.0/24 via 10.255.0.2 dev ing0 proto 116 onlink ', null],
])('the change of routing "%s" counts as %s', (line, expected) => {
  const match = routing.matters.exec(line);
  expect(match && (match.groups?.['ours'] === undefined ? 'foreign' : 'ours')).toBe(expected);
});

test('a program that does not last reports once, until it is started again', async () => {
  const { clock, take } = handClock();
  let changes = 0;
  const program = 'sh -c "echo one; echo two; exec sleep 60"';
  const watch = new Watch(clock, { ...anything, program }, () => (changes += 1));
  for (const count of [1, 2]) {
    watch.start();
    watch.start();
    const { delayMs, run } = await take();
    expect([delayMs, changes]).toEqual([60_000, count - 1]);
    run();
    expect(changes).toBe(count);
  }
  watch.stop();
});

test('the end of the program counts as a change, soon at first and then less often', async () => {
  const { clock, take } = handClock();
  let changes = 0;
  const watch = new Watch(clock, { ...firewallRules, program: 'true' }, () => (changes += 1));
  for (const expectedMs of [500, 1_000]) {
    watch.start();
    const { delayMs, run } = await take();
    expect(delayMs).toBe(expectedMs);
    run();
  }
  expect(changes).toBe(2);
  watch.stop();
});
