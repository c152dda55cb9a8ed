/** Brings what earlier releases have stored to today's form, once for each cluster. */

import type { Store } from '../store/port.ts';
import { deriveClaims } from './claims.ts';
import { convertHolds } from './holds/convert.ts';
import { adoptHostnames } from './hostnames.ts';
import { convertKeptVolumes } from './kept-volumes.ts';
import { convertObjects } from './objects.ts';

/** The list only grows at its end, since clusters store how many of its steps they have had. */
const migrations: readonly ((store: Store) => Promise<void>)[] = [
  convertObjects,
  deriveClaims,
  convertHolds,
  adoptHostnames,
  convertKeptVolumes,
];

/** The `convertedUpTo` of a cluster that needs no migration. */
export const migrationCount = migrations.length;

/**
 * Runs the migrations that the cluster has not had. A new leader calls this before it acts, so the
 * next leader repeats a run that was interrupted. A higher number is lowered: this leader writes
 * forms that the later release has to convert again.
 */
export async function migrateStore(store: Store): Promise<void> {
  const done = store.view.cluster()?.convertedUpTo ?? 0;
  if (done === migrationCount) return;
  for (const migrate of migrations.slice(done)) await migrate(store);
  await store.transact((tx) => {
    const cluster = tx.cluster();
    if (cluster !== undefined) tx.update('cluster', { ...cluster, convertedUpTo: migrationCount });
  });
}
