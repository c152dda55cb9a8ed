/** Fixed slot walks, and faults planted in the product that they have to find. */
import { afterEach, expect, test, vi } from 'vitest';
import * as roles from '../../src/manager/orchestrator/reconcile/pair.ts';
import * as kept from '../../src/scheduler/room/former.ts';
import * as renewal from '../../src/tasks/renewal.ts';
import * as stopping from '../../src/tasks/stopping.ts';
import * as worked from '../../src/tasks/work-duration.ts';
import { isAll } from '../support/tier.ts';
import { parseSeeds } from './seed-range.ts';
import { playWalk } from './slot-walk/walk.ts';

afterEach(() => void vi.restoreAllMocks());

async function findFailure(seeds: string): Promise<string | undefined> {
  for (const seed of parseSeeds(seeds)) {
    const failure = await playWalk(seed);
    if (failure !== undefined) return `${failure}: npm run walk -- --seed ${seed}`;
  }
}

// The single ones meet rare cases: drains beside a standby or kept room, and nodes that return after a drain or an update.
test.each([
  '1..100',
  ...(isAll ? ['101..200', '201..300'] : []),
  '104437',
  '200362',
  '200752',
  '208049',
  '209131',
  '213237',
  '226808',
  '244918',
])('the walks %s keep every invariant', async (seeds) => {
  expect(await findFailure(seeds)).toBeUndefined();
});

test.each([
  ['a stop counts towards the deadline', stopping, 'skipStopWait', (since) => since, /a good release fails/],
  ['a stop is not waited for', stopping, 'getStopDeadline', () => 0, /a task starts|a good release fails/],
  ['a clean exit counts as a crash', renewal, 'findRenewal', () => undefined, /a good release/],
  ['a clean-up counts as work', worked, 'measureWorkMs', () => 60_000, /failed early|a bad release/],
  ['a task takes over without serving', roles, 'mayTakeOver', () => true, /the last task that serves/],
  ['no slot keeps its room', kept, 'needsRoom', () => false, /takes the room/],
])('a walk fails if %s', async (_, module, name, fake, failure) => {
  vi.spyOn(module, name).mockImplementation(fake);
  expect(await findFailure('1..300')).toMatch(failure);
});
