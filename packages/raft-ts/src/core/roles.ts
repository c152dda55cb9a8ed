/** The only functions that move a node from one role to another [paper fig. 4]. */
import { must } from './errors.ts';
import { ReadQueue } from './readindex.ts';
import type { CoreState } from './state.ts';
import type { NodeId, Term } from './types.ts';
import { EntryKind } from './types.ts';

export function setLead(s: CoreState, lead: NodeId | 0): void {
  if (s.lead === lead) return;
  must(s.lead === 0 || lead === 0, `two leaders in term ${s.term}: ${s.lead} and ${lead}`);
  s.lead = lead;
  s.readsFailed.push(...s.queries.drain());
}

/**
 * Resets the state for a new role. The vote is cleared only together with a new term, because two
 * votes in one term could elect two leaders.
 */
function reset(s: CoreState, term: Term): void {
  must(term >= s.term && Number.isSafeInteger(term), `the term would change from ${s.term} to ${term}`);
  if (term !== s.term) {
    s.term = term;
    s.vote = 0;
  }
  setLead(s, 0);
  s.electionElapsed = 0;
  s.heartbeatElapsed = 0;
  s.transferee = 0;
  s.pendingConfIndex = 0;
  s.uncommittedBytes = 0;
  s.startIndex = 0;
  s.appendsDue = false;
  s.heartbeatsDue = false;
  s.redrawTimeout();
  s.tracker.resetVotes();
  for (const progress of s.tracker.progress) progress.reset(s.log.lastIndex);
  failReads(s);
}

function failReads(s: CoreState): void {
  for (const { from, token } of s.reads.drain()) {
    if (from === 0) s.readsFailed.push(token);
    else s.send({ type: 'read-answer', ...s.head(from), token, index: 0 });
  }
  s.reads = new ReadQueue();
}

export function becomeFollower(s: CoreState, term: Term, lead: NodeId | 0): void {
  const from = s.role;
  reset(s, term);
  s.role = 'follower';
  setLead(s, lead);
  s.trace('follower', { from, lead });
}

/**
 * Becomes a precandidate. This changes neither term nor vote, because the election has not begun
 * yet [thesis §9.6].
 */
export function becomePrecandidate(s: CoreState): void {
  must(s.role !== 'leader', `the leader of term ${s.term} would campaign`);
  s.role = 'precandidate';
  setLead(s, 0);
  s.tracker.resetVotes();
  // The timeout is drawn anew, because nodes that started together would otherwise campaign
  // together again and again.
  s.redrawTimeout();
  s.trace('precandidate');
}

export function becomeCandidate(s: CoreState): void {
  must(s.role !== 'leader', `the leader of term ${s.term} would campaign`);
  reset(s, s.term + 1);
  s.vote = s.id;
  s.role = 'candidate';
  s.trace('candidate');
}

/**
 * Becomes the leader, and appends an empty entry. By committing that entry, the leader learns what
 * is committed [paper §8].
 */
export function becomeLeader(s: CoreState): void {
  const votes = s.tracker.tally();
  must(s.role === 'candidate' && votes === 'won', `a ${s.role} would lead term ${s.term}, its votes: ${votes}`);
  const inherited = s.log.lastIndex;
  reset(s, s.term);
  s.role = 'leader';
  setLead(s, s.id);
  const self = s.tracker.get(s.id);
  if (self) {
    // Our own vote is durable, and it was written after these entries.
    self.acked(inherited);
    self.becomeReplicate();
    self.recentlyActive = true;
  }
  const index = inherited + 1;
  s.log.append([{ term: s.term, index, kind: EntryKind.Normal, data: new Uint8Array(0) }]);
  s.startIndex = index;
  // A membership change before this entry is applied could commit with the wrong quorum (raft-dev,
  // 2015).
  s.pendingConfIndex = index;
  s.appendsDue = true;
  s.trace('leader', { last: index });
}
