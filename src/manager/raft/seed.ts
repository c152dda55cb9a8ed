/** Creates the initial files of a Raft group from a backup's state. */
import { emptyConf } from 'raft-ts';
import type { MemoryStore } from '../store/store.ts';
import type { Member } from './members.ts';
import type { RaftStorage } from './storage.ts';

/**
 * Writes the first files of a Raft group that begins with the state of `store`. The group has one
 * member, `self`, which finds the state as its newest snapshot. Its log continues after the version
 * of the state, so that no version of an object is used twice.
 */
export async function seedGroup(
  { log, snapshots }: Pick<RaftStorage, 'log' | 'snapshots'>,
  self: Member,
  store: MemoryStore,
): Promise<void> {
  const index = store.view.version;
  const conf = { ...emptyConf, voters: [self.raftId] };
  const snapshot = await snapshots.create({ term: 1, index, conf }, store.snapshot({ members: [self] }));
  await log.open();
  await log.append({ hardState: { term: 1, vote: 0, commit: index }, snapshot, entries: [], sync: true });
  await log.close();
}
