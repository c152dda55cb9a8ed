import { expect, test } from 'vitest';
import { seededRandom } from '../../lib/random.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { MemoryStore } from '../../manager/store/store.ts';
import type { ClusterChanges } from '../../model/cluster/spec.ts';
import { defaultClusterSpec } from '../../model/defaults.ts';
import { defaultClusterNetwork } from '../../model/networks/network.ts';
import { newCluster } from './founding.ts';

async function settingsOf(spec: ClusterChanges) {
  const clock = new VirtualClock();
  const addresses = { listenAddr: '', advertiseAddr: '' };
  const founder = { clock, random: seededRandom(1), addresses, network: defaultClusterNetwork };
  const { bootstrap } = newCluster({ ...addresses, availability: '', spec }, founder);
  const store = new MemoryStore({ proposer: null, now: () => clock.now() });
  await bootstrap(store);
  return store.view.cluster()?.spec;
}

test('a new cluster has the settings that were asked for; what is missing or zero is the default', async () => {
  const Raft = { ...defaultClusterSpec.Raft, SnapshotInterval: 5_000 };
  expect(await settingsOf({ Raft: { SnapshotInterval: 5_000, ElectionTick: 0 } })).toEqual({
    ...defaultClusterSpec,
    Raft,
  });
});

test.each([
  [{ CAConfig: { NodeCertExpiry: 1 } }, 'minimum certificate expiry time is 1h0m0s'],
  [{ Raft: { KeepOldSnapshots: 2 } }, 'changing Raft.KeepOldSnapshots is not supported yet'],
  [{ Labels: { 'tscluster.node-grace': 'soon' } }, 'label tscluster.node-grace: invalid duration "soon"'],
])('%j is refused at init as it is later', async (spec, message) => {
  await expect(settingsOf(spec)).rejects.toThrow(message);
});
