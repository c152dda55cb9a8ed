/** Keeps the specs that a service had before. */
import { networksOf } from '../../model/network.ts';
import type { Service } from '../../model/objects.ts';
import { currentRevision, revisionsMax, revisionsOf } from '../../model/revisions.ts';
import { isUpdating } from '../../model/update.ts';
import { findReleaseWait } from '../../tasks/release-order.ts';
import type { Transaction } from './port.ts';

/** Saves the current spec as a revision and prunes the oldest. Call before replacing the spec. */
export function keepRevision(tx: Transaction, service: Service, isRolledBack = false): void {
  const names = networksOf(service.spec.TaskTemplate).map((id) => [id, tx.get('network', id)?.spec.Name ?? id]);
  tx.create('revision', {
    ...currentRevision(service),
    ...((isUpdating(service) || findReleaseWait(tx, service, tx.now) !== undefined) && { outcome: 'overtaken' }),
    ...(isRolledBack && { outcome: 'rolled back' }),
    ...(names.length > 0 && { networks: Object.fromEntries(names) }),
  });
  const kept = revisionsOf(tx, service.id);
  for (const { id } of kept.slice(0, Math.max(0, kept.length - revisionsMax))) tx.remove('revision', id);
}

export function dropRevisions(tx: Transaction, serviceId: string): void {
  for (const { id } of revisionsOf(tx, serviceId)) tx.remove('revision', id);
}
