/**
 * Restores a backup into a new volume. This is an import under the new name, so it locks, stops and
 * replaces nothing of the volume that was saved.
 */

import { ClusterError, toClusterError } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { humanSize } from '../../lib/text.ts';
import type { RestoreAsRequest } from '../../model/messages/backups.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import type { VolumeLock } from '../../model/volumes/volume-lock.ts';
import { findRestoreRefusal } from '../../scheduler/index.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { findPresentCopy, formatAge } from '../../volumes/backups/backups.ts';
import { getCopy, listCopies } from '../../volumes/claims.ts';
import { findReported } from '../../volumes/moves.ts';
import { describeRecord, listNamingServices } from '../../volumes/named.ts';
import { listOperations, refuseDuring } from '../../volumes/operations.ts';
import type { Transaction } from '../store/port.ts';
import { transferClaim } from '../writes/claims.ts';
import { beginLock, endLock } from '../writes/volume-locks.ts';
import type { Run, SavedVolume } from './catalogue.ts';
import type { BackupContext } from './context.ts';
import { askForHolders } from './holders.ts';
import { abandonLock, sendBackup, waitUntilListed } from './import.ts';
import { chooseBackup, resolveTarget } from './restore-plan.ts';
import { refuseUnfitTarget } from './target-check.ts';

export async function restoreAs(
  context: BackupContext,
  request: RestoreAsRequest,
  runs: readonly Run[],
): Promise<void> {
  const { store, clock, progress, confirmLead } = context;
  const { volume, name } = request;
  const saved = chooseBackup(store.view, runs, volume, request.node);
  refuseTaken(store.view, name);
  await refuseHeldByNodes(context, name);
  // No slot owns the new volume, so the constraints of the saved one's services do not apply.
  const copy: SavedVolume = { ...saved, volume: name, slots: [] };
  const home = request.node === undefined ? findPresentCopy(store.view, saved)?.node : undefined;
  const fitsHome = home !== undefined && findRestoreRefusal(store.view, copy, home) === undefined;
  const node = fitsHome ? home : resolveTarget(store.view, copy, request.node, clock.now());
  await refuseUnfitTarget(context, copy, node);
  const what = `${volume} as ${name} on node ${hostnameOf(node)}`;
  const backup = `backup ${saved.run.id} from ${formatAge(saved.run.at, clock.now())}`;
  const lock: VolumeLock = { id: `${progress.id} ${name}`, by: 'restore', volume: name, to: node.id };
  let files = 'no files were changed';
  const onSent = (): void => {
    files = `the node may have all restored files: see "tscluster volume ls"`;
  };
  try {
    await store.transact((tx) => {
      refuseTaken(tx, name);
      beginLock(tx, lock);
    });
    progress.lines.push(`restoring ${what}: ${backup}, ${humanSize(saved.bytes)}`);
    await confirmLead();
    // The saved labels would make the new volume a part of the stack, or an anonymous one.
    await sendBackup(context, copy, { nodeId: node.id, labels: {}, replaces: false, onSent });
    await waitUntilListed(context, node.id, name);
    await store.transact((tx) => adopt(tx, lock));
  } catch (cause) {
    await abandonLock(context, lock.id);
    const { kind, message } = toClusterError(cause);
    throw new ClusterError(kind, `cannot restore ${what}: ${message}; ${files}`, { cause });
  }
  progress.lines.push(`restored ${what}`);
}

/** Refuses a name that the store knows. Errors: `conflict`. */
function refuseTaken(view: ClusterView, name: string): void {
  const services = listNamingServices(view, name).map(({ spec }) => spec.Name);
  const why = services.length > 0 ? `it is named by ${listed(services)}` : describeRecord(view, name);
  if (why !== undefined) throw makeTakenError(name, why);
  refuseDuring(listOperations(view, name));
}

/** Refuses a name that a node has. A silent node's last report counts. Errors: `conflict`. */
async function refuseHeldByNodes(context: BackupContext, name: string): Promise<void> {
  const { holding, silent } = await askForHolders(context, name);
  const nodes: readonly Node[] = [...holding, ...silent.filter((node) => findReported(node, name))];
  if (nodes.length > 0) throw makeTakenError(name, `it is on node ${listed(nodes.map(hostnameOf))}`);
}

function makeTakenError(name: string, why: string): ClusterError {
  return new ClusterError('conflict', `volume "${name}" is not new, since ${why}: give --as another name`);
}

/** Gives the files a claim without slots, which the first task that mounts them joins. */
function adopt(tx: Transaction, { id, volume, to }: VolumeLock): void {
  const node = tx.get('node', to);
  if (node === undefined) throw new ClusterError('failed_precondition', 'the node was removed meanwhile');
  const rival = listCopies(tx, volume).find((copy) => copy.node.id !== to && copy.claim !== undefined);
  if (rival !== undefined)
    throw new ClusterError('conflict', `a task has made a volume of this name on node ${hostnameOf(rival.node)}`);
  transferClaim(tx, getCopy(tx, node, volume), node, 'bound');
  endLock(tx, id);
}
