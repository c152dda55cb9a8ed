import type { Transaction } from '../../src/manager/store/port.ts';

/** Makes the cluster one that an earlier release has stored, so that its next leader runs the migrations. */
export function forgetMigrations(tx: Transaction): void {
  const { convertedUpTo: _, ...cluster } = tx.cluster();
  tx.update('cluster', cluster);
}
