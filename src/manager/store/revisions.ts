/** Keeps the specs that a service had before. */
import type { Service } from '../../model/objects.ts';
import { revisionId, revisionsMax, revisionsOf } from '../../model/revisions.ts';
import type { Transaction } from './port.ts';

/** Saves the current spec as a revision and prunes the oldest. Call before replacing the spec. */
export function keepRevision(tx: Transaction, service: Service): void {
  const number = service.revision ?? 1;
  const since = service.revisedAt ?? service.meta.createdAt;
  tx.create('revision', {
    id: revisionId(service.id, number),
    serviceId: service.id,
    number,
    spec: service.spec,
    since,
  });
  const kept = revisionsOf(tx, service.id);
  for (const { id } of kept.slice(0, Math.max(0, kept.length - revisionsMax))) tx.remove('revision', id);
}

export function dropRevisions(tx: Transaction, serviceId: string): void {
  for (const { id } of revisionsOf(tx, serviceId)) tx.remove('revision', id);
}
