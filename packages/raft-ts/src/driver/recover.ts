/**
 * Opens a node from its disk: the log, the newest snapshot and the state machine. On an empty disk
 * it can start a new cluster.
 */
import { emptyConf } from '../core/confchange.ts';
import type { ConfState, EntryId, HardState, Recovered, SnapshotMeta } from '../core/types.ts';
import type { LogBatch, OpenedLog } from '../ports.ts';
import { forceNewCluster } from '../wal/recovery.ts';
import { MemoryLog } from './memory-log.ts';
import { current, type Settings } from './options.ts';
import { SnapshotSize } from './snapshot-size.ts';

export interface RecoveredNode {
  readonly log: MemoryLog;
  readonly from: Recovered;
  /** The last entry in the state machine. */
  readonly applied: EntryId;
  readonly snapshotSize: SnapshotSize;
}

/**
 * Opens the node's files. After a failure it closes the log, because the caller gets no node that
 * it could close.
 */
export async function recover<R>(settings: Settings<R>): Promise<RecoveredNode> {
  const opened = await settings.log.open();
  try {
    return await resume(settings, opened);
  } catch (error) {
    await settings.log.close().catch(() => {});
    throw error;
  }
}

async function resume<R>(settings: Settings<R>, found: OpenedLog): Promise<RecoveredNode> {
  let opened = found;
  const { bootstrap, keepEntries } = settings;
  const snapshotSize = new SnapshotSize();
  if (settings.forceNewCluster) opened = await continueAlone(settings, opened);
  if (isEmpty(opened) && bootstrap !== undefined) opened = await startCluster(settings, bootstrap);
  else await restoreFrom(settings, opened.snapshot, snapshotSize);
  const { term, index, conf } = opened.snapshot ?? { term: 0, index: 0, conf: emptyConf };
  const last = opened.entries.at(-1)?.index ?? index;
  // The commit index on disk lags, so the snapshot may be newer. It is never beyond the log.
  const commit = Math.max(opened.hardState.commit, index);
  if (commit > last) throw new Error(`Cannot open log: commit ${commit} is beyond its end ${last}`);
  const hardState: HardState = { ...opened.hardState, commit };
  const from: Recovered = { hardState, conf, applied: index };
  // One entry more than `keepEntries` is taken, because the log uses only the term of the first.
  const retained = (opened.retained ?? []).slice(-current(keepEntries) - 1);
  return {
    log: new MemoryLog(opened.snapshot, opened.entries, retained),
    from,
    applied: { term, index },
    snapshotSize,
  };
}

function isEmpty(opened: OpenedLog): boolean {
  return opened.snapshot === undefined && opened.entries.length === 0 && opened.hardState.term === 0;
}

/**
 * Starts a new cluster. All first members start from the same snapshot at index 1 of term 1, as if
 * entry 1 had made the configuration. So the configuration is on disk before the first vote, and a
 * node that joins later gets it like any other snapshot.
 */
async function startCluster<R>(settings: Settings<R>, conf: ConfState): Promise<OpenedLog> {
  const snapshot = await settings.snapshots.create({ term: 1, index: 1, conf }, settings.machine.snapshot());
  const hardState: HardState = { term: 1, vote: 0, commit: 1 };
  await settings.log.append({ hardState, snapshot, entries: [], sync: true });
  return { hardState, snapshot, entries: [] };
}

/**
 * Makes this node the only voter. The change is durable before the core exists, so after a crash
 * the disk has either the old group or the new one. The whole log counts as committed, because the
 * commit index on disk lags: entries that clients know to be committed must stay if they are here
 * at all.
 */
async function continueAlone<R>(settings: Settings<R>, opened: OpenedLog): Promise<OpenedLog> {
  const commit = opened.entries.at(-1)?.index ?? opened.snapshot?.index ?? 0;
  const { batch } = forceNewCluster({ ...opened, hardState: { ...opened.hardState, commit } }, settings.id);
  await settings.log.append(batch);
  return withBatch(opened, batch);
}

function withBatch(opened: OpenedLog, { hardState, entries }: LogBatch): OpenedLog {
  const first = entries[0]?.index ?? Number.POSITIVE_INFINITY;
  const kept = opened.entries.filter(({ index }) => index < first);
  return { ...opened, hardState: hardState ?? opened.hardState, entries: [...kept, ...entries] };
}

async function restoreFrom<R>(
  settings: Settings<R>,
  snapshot: SnapshotMeta | undefined,
  size: SnapshotSize,
): Promise<void> {
  if (snapshot === undefined) return;
  const { chunks } = await settings.snapshots.open(snapshot.id);
  await settings.machine.restore(snapshot, size.measure(chunks));
}
