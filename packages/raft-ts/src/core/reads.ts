/** Linearizable reads by read index [thesis §6.4]: the leader's side, and the follower's. */
import type { PendingRead } from './readindex.ts';
import type { CoreState } from './state.ts';
import type { DropReason, HeartbeatAck, ReadAnswer, ReadQuery } from './types.ts';

export function requestRead(s: CoreState, token: number): 'queued' | DropReason {
  const { maxPendingReads } = s.config.limits;
  if (s.role === 'leader') {
    if (s.reads.size >= maxPendingReads) return 'too-many-reads';
    accept(s, { from: 0, token });
    return 'queued';
  }
  if (s.lead === 0) return 'no-leader';
  if (s.queries.size >= maxPendingReads) return 'too-many-reads';
  const wire = s.queries.add(token, s.ticks + s.config.electionTicks);
  s.send({ type: 'read-query', ...s.head(s.lead), token: wire });
  return 'queued';
}

export function onReadQuery(s: CoreState, m: ReadQuery): void {
  const isMember = s.tracker.get(m.from) !== undefined;
  if (s.role === 'leader' && isMember && s.reads.size < s.config.limits.maxPendingReads) {
    accept(s, { from: m.from, token: m.token });
    return;
  }
  s.send({ type: 'read-answer', ...s.head(m.from), token: m.token, index: 0 });
}

export function onReadAnswer(s: CoreState, m: ReadAnswer): void {
  const token = s.queries.take(m.token);
  if (token === undefined) return;
  if (m.index > 0) s.readsDone.push({ token, index: m.index });
  else s.readsFailed.push(token);
}

export function onHeartbeatRead(s: CoreState, m: HeartbeatAck): void {
  if (m.read === 0) return;
  s.reads.acknowledge(m.from, m.read);
  tallyReads(s);
}

/**
 * Answers the reads that a quorum has confirmed. This also runs after a membership change, which
 * may have made the quorum smaller.
 */
export function tallyReads(s: CoreState): void {
  if (!s.reads.waiting) return;
  const confirmed = s.tracker.quorumOf((id) => (id === s.id ? Number.MAX_SAFE_INTEGER : s.reads.acked(id)));
  for (const { from, token, index } of s.reads.confirm(confirmed)) {
    if (from === 0) s.readsDone.push({ token, index });
    else s.send({ type: 'read-answer', ...s.head(from), token, index });
  }
}

export function releaseParkedReads(s: CoreState): void {
  for (const read of s.reads.unpark()) accept(s, read);
}

/**
 * Queues a read for the next round of heartbeats. The read is parked until the leader has committed
 * an entry of its own term, because the commit index may be out of date before that.
 */
function accept(s: CoreState, read: PendingRead): void {
  if (s.log.commit < s.startIndex) {
    s.trace('read-parked', { from: read.from });
    s.reads.park(read);
    return;
  }
  s.reads.add(read, s.log.commit, s.round + 1);
  s.heartbeatsDue = true;
  tallyReads(s);
}
