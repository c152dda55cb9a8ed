import { assertWritable, newKindsOf } from '../../model/kinds.ts';
import { listKindsForLastRelease } from '../../model/last-release.ts';
import type { Change } from '../../model/view.ts';
import type { Transaction } from './port.ts';

/**
 * Notes the first use of a kind in the cluster object, in the same entry as that use. From then on
 * the note keeps older managers out. Returns whether it wrote. Errors: as `assertWritable`.
 */
export function noteNewKinds(tx: Transaction, changes: readonly Change[]): boolean {
  const newKinds = newKindsOf(changes);
  const used = [...new Set([...newKinds, ...changes.flatMap(listKindsForLastRelease)])];
  const cluster = used.length === 0 ? undefined : tx.cluster();
  const known = cluster?.kinds ?? [];
  const added = used.filter((kind) => !known.includes(kind));
  if (cluster === undefined || added.length === 0) return false;
  for (const kind of added) if (newKinds.includes(kind)) assertWritable(tx, kind);
  tx.update('cluster', { ...cluster, kinds: [...known, ...added] });
  return true;
}
