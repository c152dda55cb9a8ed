/** The leader's side of log replication [paper §5.3, thesis §10.2]. */
import { must } from './errors.ts';
import type { Progress } from './progress.ts';
import { onHeartbeatRead, releaseParkedReads } from './reads.ts';
import type { CoreState } from './state.ts';
import type { AppendAck, Entry, HeartbeatAck, NodeId, PeerProgress } from './types.ts';

/** Returns what the host may see of a peer's progress. */
export function viewOf(peer: Progress): PeerProgress {
  const { id, match, next, state, recentlyActive, learner, blocked, pendingSnapshot, inflights } = peer;
  const inflight = inflights.count;
  return { id, match, next, state, recentlyActive, learner, paused: blocked, pendingSnapshot, inflight };
}

export function payloadBytes(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += entry.data.byteLength;
  return bytes;
}

/** Sends pending appends. Runs once per Ready, so that proposals are batched. */
export function sendDue(s: CoreState): void {
  if (s.role !== 'leader') return;
  if (s.heartbeatsDue) broadcastHeartbeat(s);
  if (!s.appendsDue) return;
  s.appendsDue = false;
  for (const peer of s.tracker.progress) {
    if (peer.id === s.id) continue;
    while (sendAppend(s, peer, false));
    if (s.log.commit > peer.sentCommit && peer.sentCommit < peer.next - 1) sendAppend(s, peer, true);
  }
}

/**
 * Sends one append, or the snapshot when the entries were compacted. Returns false when the peer is
 * paused or has everything. An append without entries is sent only with `allowEmpty`.
 */
function sendAppend(s: CoreState, peer: Progress, allowEmpty: boolean): boolean {
  if (peer.blocked) return false;
  const index = peer.next - 1;
  const term = s.log.term(index);
  if (term === undefined) return sendSnapshot(s, peer);
  const isFull = peer.state === 'replicate' && peer.inflights.full();
  const entries = isFull ? [] : s.log.slice(peer.next, s.log.lastIndex + 1, s.config.limits.maxMessageBytes);
  if (entries === 'compacted') return sendSnapshot(s, peer);
  if (entries.length === 0 && !allowEmpty) return false;
  const { commit } = s.log;
  const prevSum = peer.state === 'probe' ? s.log.sum(index) : 0;
  s.send({
    type: 'append',
    from: s.id,
    to: peer.id,
    term: s.term,
    prev: { index, term },
    entries,
    commit,
    epoch: peer.epoch,
    ...(prevSum !== 0 && { prevSum }),
  });
  peer.sent(entries.length, payloadBytes(entries));
  peer.sentCommit = commit;
  return true;
}

/** Sends the snapshot, unless the peer is silent: the transfer would then only fail. */
function sendSnapshot(s: CoreState, peer: Progress): boolean {
  const snapshot = peer.recentlyActive ? s.log.storedSnapshot() : 'not-ready';
  if (snapshot === 'not-ready') return false;
  const { firstIndex } = s.log;
  must(snapshot.index + 1 >= firstIndex, `a gap between snapshot ${snapshot.index} and the log from ${firstIndex} on`);
  peer.becomeSnapshot(snapshot.index);
  s.send({ type: 'snapshot', ...s.head(peer.id), snapshot, epoch: peer.epoch });
  s.trace('snapshot', { to: peer.id, index: snapshot.index });
  return true;
}

export function broadcastHeartbeat(s: CoreState): void {
  s.heartbeatsDue = false;
  const read = s.reads.waiting ? (s.round += 1) : 0;
  for (const peer of s.tracker.progress) {
    if (peer.id === s.id) continue;
    // Beyond `match` the peer's log may differ from ours, so the peer must not commit those
    // entries.
    const commit = Math.min(peer.match, s.log.commit);
    s.send({ type: 'heartbeat', ...s.head(peer.id), commit, read });
    peer.sentCommit = Math.max(peer.sentCommit, commit);
  }
}

export function onAppendAck(s: CoreState, m: AppendAck): void {
  const peer = s.tracker.get(m.from);
  if (peer?.epoch !== m.epoch) return;
  peer.recentlyActive = true;
  s.appendsDue = true;
  if (m.reject) onReject(s, peer, m.reject);
  else if (m.match !== undefined) onMatch(s, peer, m.match);
}

function onReject(s: CoreState, peer: Progress, { prev, hint }: NonNullable<AppendAck['reject']>): void {
  // The follower's entries up to the hint have at most the hint's term, so our entries of later
  // terms cannot match them.
  const meet =
    hint.term > 0 ? s.log.lastWithTermAtMost(Math.min(hint.index, s.log.lastIndex), hint.term, 0).index : hint.index;
  if (peer.refused(prev, meet)) s.trace('refused', { by: peer.id, prev, next: peer.next });
}

function onMatch(s: CoreState, peer: Progress, match: number): void {
  const moved = peer.acked(match);
  if (!moved && !(peer.state === 'probe' && match === peer.match)) return;
  if (peer.state === 'replicate') peer.inflights.freeTo(match);
  else if (peer.state === 'probe' || peer.match + 1 >= s.log.firstIndex) peer.becomeReplicate();
  if (moved) maybeCommit(s);
  if (s.transferee === peer.id && peer.match === s.log.lastIndex) sendTimeoutNow(s, peer.id);
}

export function onHeartbeatAck(s: CoreState, m: HeartbeatAck): void {
  const peer = s.tracker.get(m.from);
  if (!peer) return;
  peer.recentlyActive = true;
  if (peer.state !== 'snapshot') {
    peer.paused = false;
    // An append is sent even with a full window, because only a refusal of the next append shows
    // that earlier ones were lost.
    if (peer.match < s.log.lastIndex || peer.state === 'probe') sendAppend(s, peer, true);
  }
  s.appendsDue = true;
  onHeartbeatRead(s, m);
}

/** Records that our own log is durable up to `index`. */
export function onOwnDurable(s: CoreState, index: number): void {
  if (s.tracker.get(s.id)?.acked(index)) maybeCommit(s);
}

/**
 * Commits the entries that a quorum has. Replicas are counted only for entries of the current term,
 * which commit the earlier entries with them [paper §5.4.2].
 */
export function maybeCommit(s: CoreState): void {
  const index = Math.min(s.tracker.committed(), s.log.lastIndex);
  if (index <= s.log.commit || s.log.term(index) !== s.term) return;
  const isFirst = s.log.commit < s.startIndex;
  s.log.commitTo(index);
  s.trace('commit', { index });
  s.appendsDue = true;
  if (isFirst) releaseParkedReads(s);
}

export function onUnreachable(s: CoreState, id: NodeId): void {
  const peer = s.tracker.get(id);
  if (s.role !== 'leader' || id === s.id || !peer) return;
  if (peer.state === 'replicate') peer.becomeProbe();
  s.trace('unreachable', { to: id });
}

export function onSnapshotReport(s: CoreState, id: NodeId, ok: boolean): void {
  const peer = s.tracker.get(id);
  if (s.role !== 'leader' || peer?.state !== 'snapshot') return;
  if (!ok) peer.pendingSnapshot = 0;
  peer.becomeProbe();
  s.trace('snapshot-report', { to: id, ok });
  // The leader sends nothing until the peer answers. After a success, the peer's acknowledgement is
  // on the way.
  peer.paused = true;
}

export function sendTimeoutNow(s: CoreState, to: NodeId): void {
  s.send({ type: 'timeout-now', ...s.head(to) });
}
