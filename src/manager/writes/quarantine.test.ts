import { expect, test } from 'vitest';
import { listResting } from '../../model/networks/resting.ts';
import { World } from '../orchestrator/testing/world.ts';
import { quarantineAddresses } from './quarantine.ts';

async function openNetwork() {
  const world = new World();
  const { store } = world;
  await store.transact((tx) => tx.create('network', { id: 'web', spec: { Name: 'web', Labels: {} } }));
  return {
    world,
    get: () => store.view.get('network', 'web'),
    /** Returns the bytes of the entry. */
    free: (address: string) =>
      store.transact((tx) => {
        quarantineAddresses(tx, [{ networkId: 'web', addresses: [`${address}/16`] }]);
        return tx.measure();
      }),
  };
}

test('the 200th freed address writes no more than the first, and a minute later all are dropped', async () => {
  const { world, get, free } = await openNetwork();
  const first = await free('10.1.100.100');
  for (let at = 1; at < 199; at++) await free(`10.1.0.${at}`);
  expect(await free('10.1.100.101')).toBeLessThanOrEqual(first + 2); // the version has more digits
  expect(listResting(get())).toHaveLength(200);
  await world.advance(60_000);
  await free('10.1.1.1');
  expect(listResting(get())).toEqual([['10.1.1.1', world.clock.time + 60_000]]);
});

test('the list of resting addresses that an earlier release has stored still counts', async () => {
  const { world, get, free } = await openNetwork();
  const until = world.clock.time + 60_000;
  await world.store.transact((tx) => tx.update('network', { ...get(), resting: { '10.1.0.2': until } }));
  await free('10.1.0.3');
  expect([get()?.resting, listResting(get())]).toEqual([undefined, [2, 3].map((at) => [`10.1.0.${at}`, until])]);
});
