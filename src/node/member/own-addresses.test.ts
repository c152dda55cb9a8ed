import { expect, test } from 'vitest';
import { realClock } from '../../lib/real.ts';
import type { MemberIdentity } from './member-identity.ts';
import { OwnAddresses } from './own-addresses.ts';

test('the wait for the first network sync ends, and a warning says so until the sync comes', async () => {
  let now = 0;
  let networks: object | undefined;
  const addresses = new OwnAddresses({
    clock: { ...realClock, monotonic: () => (now += 4_000) },
    ended: new AbortController().signal,
    identity: { current: { listenAddr: '127.0.0.1:2377', advertiseAddr: '127.0.0.1:2377' } } as MemberIdentity,
    networks: () => networks,
    isManager: () => false,
  });
  expect(addresses.info().warnings).toEqual([]);
  await addresses.settle();
  expect(addresses.info().warnings).toEqual([expect.stringContaining('has not set up its networks yet')]);
  networks = { state: { self: { underlay: '127.0.0.1' } }, problems: [] };
  expect(addresses.info().warnings).toEqual([]);
});
