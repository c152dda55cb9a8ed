/**
 * How a follower handles messages of its leader [paper fig. 2, AppendEntries and InstallSnapshot].
 */
import type { CoreState } from './state.ts';
import type { Append, Heartbeat, InstallSnapshot, SnapshotMeta } from './types.ts';

export function onAppend(s: CoreState, m: Append): void {
  const { log } = s;
  const head = { type: 'append-ack', ...s.head(m.from), epoch: m.epoch } as const;
  if (m.prev.index < log.commit) {
    s.sendAfterAppend({ ...head, match: log.commit });
    return;
  }
  if (!log.matches(m.prev)) {
    const last = Math.min(m.prev.index, log.lastIndex);
    const hint = log.lastWithTermAtMost(last, m.prev.term, log.commit);
    s.sendAfterAppend({ ...head, reject: { prev: m.prev.index, hint } });
    return;
  }
  const { lastIndex } = log;
  const changed = log.merge(m.prev, m.entries);
  if (changed !== undefined && changed <= lastIndex) s.trace('conflict', { index: changed, last: lastIndex });
  // `match` is not our own last index, because the leader has not verified the entries after
  // `match`.
  const match = m.prev.index + m.entries.length;
  if (log.commitTo(Math.min(m.commit, match))) s.trace('commit', { index: log.commit });
  s.sendAfterAppend({ match, ...head });
}

export function onHeartbeat(s: CoreState, m: Heartbeat): void {
  if (s.log.commitTo(m.commit)) s.trace('commit', { index: s.log.commit });
  s.send({ type: 'heartbeat-ack', ...s.head(m.from), read: m.read });
}

/**
 * Handles the leader's snapshot. A node also accepts a snapshot whose configuration does not name
 * it. An entry after the snapshot added the node, and it cannot campaign before it has applied that
 * entry.
 */
export function onSnapshot(s: CoreState, m: InstallSnapshot): void {
  const { log } = s;
  const { snapshot } = m;
  if (snapshot.index > log.commit) {
    // A log that has the snapshot's last entry may be longer, and must stay.
    if (log.matches(snapshot)) log.commitTo(snapshot.index);
    else restore(s, snapshot);
  }
  s.sendAfterAppend({ type: 'append-ack', ...s.head(m.from), epoch: m.epoch, match: log.commit });
}

function restore(s: CoreState, snapshot: SnapshotMeta): void {
  const { index, conf } = snapshot;
  s.log.restore(snapshot);
  s.tracker.setConf(conf, { epoch: index, lastIndex: index });
  s.confIndex = index;
  s.trace('restored', { index, conf: s.tracker.conf });
}
