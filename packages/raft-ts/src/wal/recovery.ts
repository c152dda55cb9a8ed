/**
 * Makes a new cluster of one surviving node when the majority is lost for good. The node keeps its
 * log up to the given commit index, drops the rest, and commits a configuration with itself as the
 * only voter. RaftNode passes the end of the log, since the commit index on disk lags. Entries that
 * only the lost majority had are lost. All other survivors must join again with empty disks.
 */
import { changeConf, decodeConfChange, emptyConf, encodeConfChange, isJoint, members } from '../core/confchange.ts';
import type { ConfChange, ConfOp, ConfState, Entry, NodeId } from '../core/types.ts';
import { EntryKind } from '../core/types.ts';
import type { LogBatch, OpenedLog } from '../ports.ts';

/**
 * Returns the batch to append to the log right after it was opened. It is one batch, so a crash
 * leaves the old log or the new one. If `id` is the only member already, the batch changes nothing.
 * The new entries have a term in which no node has voted here, so they differ from entries that the
 * lost leader may have written at the same indexes.
 */
export function forceNewCluster(opened: OpenedLog, id: NodeId): { readonly batch: LogBatch } {
  const { hardState, snapshot, entries } = opened;
  if (snapshot === undefined && entries.length === 0) {
    throw new RangeError('Cannot force a new cluster: the log is empty');
  }
  // The commit index on disk lags, so the snapshot may be newer.
  const commit = Math.max(hardState.commit, snapshot?.index ?? 0);
  let conf = confAt(opened, commit);
  const changes = changesTo(conf, id);
  if (changes.length === 0) return { batch: { entries: [], sync: true, hardState } };
  const term = hardState.term + 1;
  const added = changes.map((change, at): Entry => {
    const result = changeConf(conf, change);
    if (!result.ok) throw new Error(`Cannot force a new cluster: ${result.why}`);
    conf = result.conf;
    return { term, index: commit + 1 + at, kind: EntryKind.Config, data: encodeConfChange(change) };
  });
  return { batch: { entries: added, sync: true, hardState: { term, vote: id, commit: commit + added.length } } };
}

/**
 * Returns the configuration at the index `commit`. Like a node that applies the log, this ignores a
 * change that is not valid.
 */
function confAt({ snapshot, entries }: OpenedLog, commit: number): ConfState {
  let conf = snapshot?.conf ?? emptyConf;
  for (const { index, kind, data } of entries) {
    if (index > commit || kind !== EntryKind.Config) continue;
    const result = changeConf(conf, decodeConfChange(data));
    if (result.ok) conf = result.conf;
  }
  return conf;
}

function changesTo(conf: ConfState, id: NodeId): ConfChange[] {
  const leave: ConfChange = { transition: 'auto', ops: [] };
  if (!isJoint(conf) && conf.voters.length === 1 && conf.voters[0] === id && conf.learners.length === 0) return [];
  const others = members(conf).filter((member) => member !== id);
  const ops: ConfOp[] = [{ op: 'voter', id }, ...others.map((other): ConfOp => ({ op: 'remove', id: other }))];
  if (conf.voters.length === 0) return [{ transition: 'auto', ops: [{ op: 'voter', id }] }];
  const change: ConfChange = { transition: 'joint-explicit', ops };
  return isJoint(conf) ? [leave, change, leave] : [change, leave];
}
