import { buffer } from 'node:stream/consumers';
import { expect, test } from 'vitest';
import { MemoryStore } from '../../manager/store/store.ts';
import { sealBackup } from '../../pki/backup.ts';
import { host } from '../testing/host.ts';
import { verifyBackup } from './verify-backup.ts';

test('a backup that a conversion fails on is not verified', async () => {
  const manager = await host();
  await manager.init();
  const { meta: _, ...cluster } = manager.node.manager().view.cluster();
  const verify = async (convertedUpTo: number) => {
    const store = new MemoryStore({ now: Date.now, proposer: null });
    await store.transact((tx) => {
      tx.create('cluster', { ...cluster, convertedUpTo, backups: { stoppedServices: 'no list' } });
    });
    return verifyBackup(await buffer(sealBackup(cluster, store.snapshot(), 0)), cluster.rootCa.joinTokens.manager);
  };
  expect((await verify(cluster.convertedUpTo)).clusterId).toBe(cluster.id);
  await expect(verify(0)).rejects.toThrow('is not a function');
});
