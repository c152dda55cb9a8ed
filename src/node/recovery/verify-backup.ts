/**
 * Verifies a backup by restoring it into a temporary directory and starting an offline manager from
 * it, which converts what earlier releases have stored.
 */
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClusterError } from '../../lib/errors.ts';
import { silentLog } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { migrateStore } from '../../manager/legacy/migrate.ts';
import { openAlone } from '../../manager/raft/alone.ts';
import type { TableName } from '../../model/objects.ts';
import { openBackup } from '../../pki/backup.ts';
import { recordRecovery, restoredManager } from './recovery.ts';

export interface VerifiedBackup {
  readonly clusterId: string;
  /** Ms since the epoch. */
  readonly madeAt: number;
  count(table: TableName): number;
}

/** No node dials this address. */
const nowhere = { listenAddr: '127.0.0.1:2377', advertiseAddr: '127.0.0.1:2377' };

/**
 * Restores a backup file into a temporary manager, to prove that it can be restored. `secret`: see
 * `openBackup`. Errors: as there, and whatever keeps a manager from starting.
 */
export async function verifyBackup(file: Uint8Array, secret: string): Promise<VerifiedBackup> {
  const { clusterId, madeAt, snapshot } = openBackup(file, secret);
  await using folder = await mkdtempDisposable(join(tmpdir(), 'tscluster-verify-'));
  const directory = folder.path;
  const ports = { clock: realClock, random: realRandom, log: silentLog };
  const { nodeId, identity } = await restoredManager({ snapshot }, { ...ports, addresses: nowhere, directory });
  const { raft } = identity;
  if (raft === undefined) throw new ClusterError('internal', 'a restored manager has no Raft id');
  const self = { raftId: raft.id, nodeId, addr: nowhere.advertiseAddr };
  const member = await openAlone({ ...ports, self, directory, dataKeys: raft.dataKeys });
  try {
    await recordRecovery(self, identity.recoveredAt ?? 0)(member.store);
    await migrateStore(member.store);
    const { view } = member.store;
    // Do not count the node that the restore added.
    return { clusterId, madeAt, count: (table) => view.count(table) - (table === 'node' ? 1 : 0) };
  } finally {
    await member.close();
  }
}
