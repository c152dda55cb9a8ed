/** Checks and prepares a restore on a member, which keeps its id, volumes and containers. */
import { defined } from '../../lib/defined.ts';
import { refused } from '../../lib/errors.ts';
import type { MemoryStore } from '../../manager/store/store.ts';
import type { RestoreFile, RestorePreview } from '../../model/messages/recovery.ts';
import type { ClusterView } from '../../model/view.ts';
import { openBackup } from '../../pki/backup.ts';
import { certificatesIn } from '../../pki/facts.ts';
import type { StoredIdentity } from '../../pki/stored-identity.ts';
import { GrpcDialer } from '../../rpc/client.ts';
import { rewriteInPlace } from '../recovery/in-place.ts';
import { prepareRestore } from '../recovery/raft-folders.ts';
import { listManagerAddrs, loadBackup, refuseLiveCluster, seedManager } from '../recovery/recovery.ts';
import { describeUndone, listChangedImages, type Present } from '../recovery/undone.ts';
import type { Membership, MembershipOptions } from './membership.ts';

export interface ComparedBackup {
  readonly store: MemoryStore;
  readonly present: Present;
  readonly preview: RestorePreview;
}

interface Preparing extends MembershipOptions {
  /** The member's addresses that change. */
  readonly addresses: Partial<StoredIdentity>;
  readonly takesOver: boolean;
}

/**
 * Opens a backup of the member's cluster, and compares it with what the member knows. Changes
 * nothing. Errors: as `openBackup`, and `failed_precondition` for a file that does not fit.
 */
export async function compareBackup(
  member: Membership,
  { file, secret }: RestoreFile,
  { clock }: MembershipOptions,
): Promise<ComparedBackup> {
  const backup = openBackup(file, secret);
  const { clusterId, role } = member.identity.subject;
  if (backup.clusterId !== clusterId)
    throw refused(
      `this backup is of cluster ${backup.clusterId}, and this node is already part of cluster ${clusterId}: choose a file of this cluster, or restore on a host that is in none`,
    );
  const store = await loadBackup(backup, clock);
  refuseOtherRoot(store.view, member.identity.current);
  const view = await member.readState();
  const tasks = view === undefined ? listOwnTasks(member) : [...view.list('task')];
  const unlockKey = role === 'manager' ? (member.identity.current.unlock?.key ?? '') : undefined;
  const present = { view, tasks, unlockKey };
  const preview = {
    madeAt: backup.madeAt,
    changes: describeUndone(store.view, present),
    stopped: listChangedImages(store.view, present).map(({ service }) => service.spec.Name),
    isRestored: member.hasLeader && view?.cluster()?.restoredFrom === backup.madeAt,
  };
  return { store, present, preview };
}

/** Refuses a backup whose manager the other nodes would not trust. They would go on without it. */
function refuseOtherRoot(backup: ClusterView, { caPem }: StoredIdentity): void {
  const rootCa = backup.cluster()?.rootCa;
  const roots = [rootCa?.certPem ?? '', rootCa?.rotation?.certPem ?? ''].flatMap(certificatesIn);
  if (roots.some((root) => caPem.includes(root))) return;
  throw refused(
    "the cluster's root certificate was rotated between this backup and now, so the nodes would not trust the restored manager: choose a newer file",
  );
}

function listOwnTasks({ agent }: Membership): Present['tasks'] {
  return agent.tasks().map(({ task, status: { output: _, ...status } }) => {
    const { hasCredentials: __, imageCopy, claims, binds, upstream, ...stored } = task;
    return { ...stored, status, restarts: [] };
  });
}

/**
 * Writes the files of the restored manager beside the member's own, and returns its identity.
 * Saving that identity decides the restore. Errors, unless it `takesOver`: `failed_precondition`
 * while this node has a leader, or another manager runs.
 */
export async function prepareInPlace(
  member: Membership,
  { store, present, preview: { madeAt } }: ComparedBackup,
  { clock, random, dataDir, route, addresses, takesOver }: Preparing,
): Promise<StoredIdentity> {
  if (member.hasLeader && !takesOver)
    throw refused(
      'this node is already part of a cluster that has a leader, and a restore would undo every change since the backup. To test a file, run "tscluster backup verify"',
    );
  const { current, subject } = member.identity;
  const { nodeId } = subject;
  const others = new Set([...listManagerAddrs(store.view.list('node')), ...current.managers.map(({ addr }) => addr)]);
  others.delete(current.advertiseAddr);
  await rewriteInPlace(store, { nodeId, madeAt, present });
  const { listenAddr, advertiseAddr, dataPathAddr } = { ...current, ...addresses };
  const next = await seedManager(store, nodeId, {
    clock,
    random,
    addresses: { listenAddr, advertiseAddr, ...defined({ dataPathAddr }) },
    after: current.recoveredAt,
    makeDirectory: (recoveredAt) => prepareRestore(dataDir, recoveredAt),
  });
  // The call needs the new certificate, because managers do not answer it for a worker.
  if (!takesOver) await refuseLiveCluster([...others], new GrpcDialer(next, clock, route));
  return next;
}
