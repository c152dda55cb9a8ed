/**
 * A rehearsal's view of the repository: it is read-only, and the real cluster's backups appear as
 * the rehearsal's own.
 */

import { ClusterError } from '../../lib/errors.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Repository, Snapshot } from './repository.ts';

/**
 * Restricts the repository if the cluster is a rehearsal. Any other cluster gets the repository
 * unchanged.
 */
export function restrictInRehearsal(view: ClusterView, repository: Repository): Repository {
  const { id = '', rehearsalOf: realId } = view.cluster() ?? {};
  if (realId === undefined) return repository;
  const refuse = (): Promise<never> =>
    Promise.reject(new ClusterError('failed_precondition', 'a rehearsal only reads the repository'));
  // The lineage is renamed too. With the real lineage, a restored copy would outrank the real copy
  // if its host joined the real cluster later.
  const adopt = (snapshot: Snapshot): Snapshot => ({
    ...snapshot,
    host: snapshot.host.replace(realId, id),
    tags: snapshot.tags.map((tag) => (tag.startsWith('lineage=') ? tag.replace(realId, id) : tag)),
  });
  return {
    open: (signal) => repository.open(signal),
    ids: (signal) => repository.ids(signal),
    snapshots: async (signal) => (await repository.snapshots(signal)).map(adopt),
    read: (snapshot, signal) => repository.read(snapshot, signal),
    withoutCache: () => restrictInRehearsal(view, repository.withoutCache()),
    checkWritable: refuse,
    create: refuse,
    save: refuse,
    unlock: refuse,
    forget: refuse,
    erase: refuse,
  };
}
