/**
 * Recovery with a single manager, from its own state after quorum loss or from a backup. Both start
 * a Raft group that supersedes all earlier ones.
 */

import { X509Certificate } from 'node:crypto';
import { assert } from '../../lib/assert.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import type { Random } from '../../lib/random.ts';
import { newNode, signNode } from '../../manager/ca/ca.ts';
import type { Member } from '../../manager/raft/members.ts';
import { seedGroup } from '../../manager/raft/seed.ts';
import { openRaftStorage } from '../../manager/raft/storage.ts';
import type { Store } from '../../manager/store/port.ts';
import { MemoryStore } from '../../manager/store/store.ts';
import { suspendBackups } from '../../manager/writes/backups.ts';
import { awaitReports } from '../../manager/writes/moves.ts';
import type { Node } from '../../model/objects.ts';
import type { OpenedBackup } from '../../pki/backup.ts';
import { createRequest, generateKey, subjectOf } from '../../pki/certificate.ts';
import { newDataKey } from '../../pki/sealer.ts';
import type { StoredIdentity } from '../../pki/stored-identity.ts';
import type { Dialer } from '../../rpc/port.ts';

/** Returns the identity with which a manager continues alone. */
export function aloneIdentity({ raft, ...identity }: StoredIdentity, now: number): StoredIdentity {
  assert(raft !== undefined, 'only a manager has a Raft group that it can go on with');
  const { nodeId } = subjectOf(new X509Certificate(identity.certPem));
  const recoveredAt = Math.max(now, (identity.recoveredAt ?? 0) + 1);
  return {
    ...identity,
    managers: [{ nodeId, addr: identity.advertiseAddr }],
    recoveredAt,
    raft: { ...raft, members: [], recoveredAt, isAlone: true },
  };
}

const earlierManagersMax = 16;

export function listManagerAddrs(nodes: Iterable<Node>): readonly string[] {
  return [...new Set([...nodes].flatMap(({ manager }) => manager?.addr ?? []))];
}

/**
 * Returns the recovered manager's first write as leader, which records the recovery and is
 * idempotent. Other managers keep their node objects and rejoin automatically.
 */
export function recordRecovery({ nodeId, raftId, addr }: Member, recoveredAt: number): (store: Store) => Promise<void> {
  return async (store) => {
    if (store.view.cluster()?.recoveredAt !== recoveredAt) await awaitReports(store);
    await store.transact((tx) => {
      const cluster = tx.cluster();
      if (cluster === undefined || cluster.recoveredAt === recoveredAt) return;
      const others = listManagerAddrs([...tx.list('node')].filter(({ id }) => id !== nodeId));
      const older = (cluster.earlierManagers ?? []).filter((one) => !others.includes(one));
      const earlierManagers = [...older, ...others].slice(-earlierManagersMax);
      const nextRaftId = Math.max(cluster.nextRaftId, raftId + 1);
      tx.update('cluster', { ...cluster, recoveredAt, earlierManagers, nextRaftId });
      // Only a restore on a host outside the cluster makes a new node.
      if (tx.get('node', nodeId) === undefined) {
        // The new node counts as unreported, because its host may have been in the cluster before,
        // and still have volumes.
        tx.create('node', { ...newNode(nodeId, 'manager', 'active', tx.now), isUnreported: true });
        suspendBackups(tx);
      }
      const node = tx.get('node', nodeId);
      if (node !== undefined) tx.update('node', { ...node, manager: { raftId, addr } });
    });
  };
}

export interface Restoring {
  readonly clock: Clock;
  readonly random: Random;
  readonly addresses: Pick<StoredIdentity, 'listenAddr' | 'advertiseAddr' | 'dataPathAddr'>;
  /** The latest group that this node knows of, see `Group`. */
  readonly after?: number | undefined;
  /** Returns the folder for the files of the new Raft group. */
  readonly makeDirectory: (recoveredAt: number) => Promise<string>;
}

export interface RestoredManager {
  readonly nodeId: string;
  readonly identity: StoredIdentity;
  /** The addresses of the managers that the backup lists. */
  readonly managers: readonly string[];
}

/** Writes the log of a new node's manager from a backup. Errors: `invalid` for a damaged backup. */
export async function restoredManager(
  backup: Pick<OpenedBackup, 'snapshot'>,
  { directory, ...restoring }: Omit<Restoring, 'makeDirectory'> & { readonly directory: string },
): Promise<RestoredManager> {
  const store = await loadBackup(backup, restoring.clock);
  const nodeId = newId(restoring.random);
  const identity = await seedManager(store, nodeId, { ...restoring, makeDirectory: async () => directory });
  return { nodeId, identity, managers: listManagerAddrs(store.view.list('node')) };
}

/** Reads a backup into a store of its own. Errors: `invalid` for a damaged backup. */
export async function loadBackup(backup: Pick<OpenedBackup, 'snapshot'>, clock: Clock): Promise<MemoryStore> {
  const store = new MemoryStore({ proposer: null, now: () => clock.now() });
  await store.restore(backup.snapshot());
  if (store.view.cluster() === undefined) throw invalid('this backup has no cluster in it');
  return store;
}

/** Writes the log of a manager that goes on alone with this state, and returns its identity. */
export async function seedManager(
  store: MemoryStore,
  nodeId: string,
  { clock, random, addresses, after = 0, makeDirectory }: Restoring,
): Promise<StoredIdentity> {
  const cluster = store.view.cluster();
  assert(cluster !== undefined, 'a loaded backup has a cluster');
  const keyPem = generateKey();
  const node = store.view.get('node', nodeId) ?? newNode(nodeId, 'manager', 'active', clock.now());
  const { certPem, caPem } = signNode(cluster, { csrPem: createRequest(keyPem), node }, clock.now());
  const raft = { id: cluster.nextRaftId, dataKeys: [newDataKey(1, random)], members: [] };
  const unlock = { key: cluster.unlockKey ?? '', version: 0 };
  const recoveredAt = Math.max(cluster.recoveredAt ?? 0, after);
  const identity = aloneIdentity(
    { format: 1, caPem, certPem, keyPem, ...addresses, managers: [], raft, unlock, recoveredAt },
    clock.now(),
  );
  const directory = await makeDirectory(identity.recoveredAt ?? 0);
  const self = { raftId: raft.id, nodeId, addr: addresses.advertiseAddr };
  await seedGroup(openRaftStorage({ directory, random, dataKeys: raft.dataKeys }), self, store);
  return identity;
}

/**
 * Refuses a restore while the backup's cluster is alive. A restored manager takes over every node
 * that it reaches. A trial restore beside the live cluster would therefore undo all changes since
 * the backup. Errors: `failed_precondition` when a manager answers at one of `addrs`.
 */
export async function refuseLiveCluster(addrs: readonly string[], dialer: Dialer): Promise<void> {
  const answers = await Promise.all(addrs.map((addr) => isAnswering(dialer, addr)));
  const alive = addrs.filter((_, at) => answers[at]);
  if (alive.length === 0) return;
  throw new ClusterError(
    'failed_precondition',
    `the cluster of this backup still has a running manager (${alive.join(', ')}), and a restore would undo every change since the backup. ` +
      'To test a file, run "tscluster backup verify", and to try a repository, add --rehearse. If that manager has lost its quorum, run "tscluster recover" there. ' +
      'To go back to the backup on purpose, stop the daemons of all managers first',
  );
}

/** A manager is called several times, because one call may time out on a busy manager. */
const callsMax = 3;

async function isAnswering(dialer: Dialer, addr: string): Promise<boolean> {
  const peer = dialer.dial(addr);
  try {
    for (let calls = 0; calls < callsMax; calls++) {
      // `recoveredAt: 0` supersedes no group, so this call has no side effects.
      const answer = await peer.compareGroups({ recoveredAt: 0, managers: [] }).catch(() => undefined);
      if (answer !== undefined) return answer.hasNoRaft !== true;
    }
    return false;
  } finally {
    peer.close();
  }
}
