/**
 * The store's side of a volume's removal. The request is recorded before a node gets it, because
 * the leader may never hear the answer. Each function belongs in one transaction.
 */

import type { Node } from '../../model/objects.ts';
import { getCopy, listConsumers, listCopies } from '../../volumes/claims.ts';
import type { Transaction } from '../store/port.ts';
import { forgetBackup } from './backups.ts';
import { forgetLostClaims, putClaim } from './claims.ts';
import { forgetStartsOnVolume } from './interrupted-starts.ts';

/** Records in the volume's claims on these nodes whether their copies are being deleted. */
export function markDeleting(tx: Transaction, name: string, nodes: readonly Node[], isDeleting: boolean): void {
  for (const { node, claim } of listCopies(tx, name)) {
    if (claim === undefined || !nodes.some(({ id }) => id === node.id)) continue;
    const { isDeleting: _, ...rest } = claim;
    putClaim(tx, node.id, name, { ...rest, ...(isDeleting && { isDeleting }) });
  }
}

/**
 * Ends the claims whose folders the node has deleted on request, and forgets their backups. A claim
 * that a service uses stays, since its tasks would otherwise start empty.
 */
export function completeRemovals(tx: Transaction, nodeId: string): void {
  const node = tx.get('node', nodeId);
  if (node === undefined) return;
  for (const { volume, state, isDeleting } of node.claims ?? []) {
    if (!isDeleting || state !== 'missing' || listConsumers(tx, getCopy(tx, node, volume)).length > 0) continue;
    forgetBackup(tx, volume, node);
    endClaims(tx, volume, [node], false);
  }
}

/** Ends the volume's claims on these nodes, and returns how many there were. */
export function endClaims(tx: Transaction, name: string, nodes: readonly Node[], withLost: boolean): number {
  const claimed = listCopies(tx, name).filter(({ node, claim }) => claim && nodes.some(({ id }) => id === node.id));
  const lost = withLost ? (tx.cluster()?.lostClaims ?? []).filter(({ volume }) => volume === name) : [];
  for (const { node } of claimed) putClaim(tx, node.id, name, undefined);
  forgetLostClaims(tx, (one) => lost.includes(one));
  forgetStartsOnVolume(
    tx,
    name,
    nodes.map(({ id }) => id),
  );
  return claimed.length + lost.length;
}
