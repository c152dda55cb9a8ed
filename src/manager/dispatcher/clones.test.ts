import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { Clones } from './clones.ts';

// Each word is a daemon's letter, and the address that it calls from.
test.each([
  ['one daemon with two addresses', 'a1 a2 '.repeat(20), []],
  ['a restart at another address, and late messages', 'a1 a1 a1 b2 a1 b2 a1 b2 b2 b2', []],
  ['two daemons behind one router', 'a1 b1 '.repeat(20), [['1'], []]],
  ['three daemons', 'a1 b2 c3 '.repeat(20), [['1', '2'], ['1', '2', '3'], []]],
])('only daemons that take turns are reported: %s', async (_, calls, expected) => {
  const clock = new VirtualClock();
  const reports: (readonly string[])[] = [];
  const clones = new Clones(clock, (_id, addrs) => reports.push(addrs));
  for (const [daemon, addr] of calls.trim().split(' ')) {
    clones.note('n', daemon, addr);
    await clock.advance(500);
  }
  await clock.advance(60_000);
  expect(reports).toEqual(expected);
});
