/** Campaigns and votes [paper §5.2, §5.4.1], and the pre-vote before them [thesis §9.6]. */
import { must } from './errors.ts';
import { becomeCandidate, becomeFollower, becomeLeader, becomePrecandidate } from './roles.ts';
import type { CoreState } from './state.ts';
import type { EntryId, NodeId, Vote, VoteAck } from './types.ts';

/** Why a node campaigns. `transfer` means that the leader has asked this node to take over. */
export type Campaign = 'timeout' | 'transfer';

export function campaign(s: CoreState, why: Campaign): void {
  const obstacle = obstacleTo(s);
  if (obstacle !== undefined) {
    s.trace('campaign-held', { why, obstacle });
    return;
  }
  s.trace('campaign', { why });
  if (s.config.preVote && why !== 'transfer') startPreVote(s);
  else startVote(s, why);
}

/**
 * Whether this node may campaign. Only a voter may, and not while a snapshot is on its way to its
 * disk.
 */
export function isPromotable(s: CoreState): boolean {
  return s.tracker.isVoter(s.id) && s.log.unstable.snapshot === undefined;
}

function obstacleTo(s: CoreState): string | undefined {
  if (s.role === 'leader') return 'leader';
  if (!isPromotable(s)) return 'not-promotable';
  if (s.term >= Number.MAX_SAFE_INTEGER - 1) return 'no-terms-left';
  return s.log.hasUnappliedConfig(s.config.limits.maxApplyBytes) ? 'unapplied-config' : undefined;
}

function startPreVote(s: CoreState): void {
  becomePrecandidate(s);
  requestVotes(s, { pre: true, transfer: false });
  s.tracker.recordVote(s.id, true);
  tally(s);
}

/**
 * Becomes a candidate, and asks for votes. Our own vote counts only once it is durable
 * (`onOwnVoteDurable`).
 */
function startVote(s: CoreState, why: Campaign): void {
  becomeCandidate(s);
  requestVotes(s, { pre: false, transfer: why === 'transfer' });
}

function requestVotes(s: CoreState, kind: { readonly pre: boolean; readonly transfer: boolean }): void {
  const last = s.log.last();
  const committed = s.log.committed();
  const term = kind.pre ? s.term + 1 : s.term;
  for (const to of s.tracker.voters()) {
    if (to === s.id) continue;
    const message: Vote = { type: 'vote', ...s.head(to), term, ...kind, last, committed };
    // A vote request shows the end of our log in this term, so both must survive a crash. Otherwise
    // a vote for the longer log could count for a shorter one after a restart.
    if (kind.pre) s.send(message);
    else s.sendAfterAppend(message);
  }
}

export function onOwnVoteDurable(s: CoreState): void {
  if (s.role !== 'candidate') return;
  s.tracker.recordVote(s.id, true);
  tally(s);
}

function tally(s: CoreState): void {
  const result = s.tracker.tally();
  if (result === 'pending') return;
  if (result === 'lost') becomeFollower(s, s.term, 0);
  else if (s.role === 'precandidate') startVote(s, 'timeout');
  else becomeLeader(s);
}

/**
 * Whether this node has heard from a leader other than `candidate` within the last election
 * timeout. In that case a new election would only disturb the group [thesis §6.2]. A leader that
 * asks for votes has stepped down.
 */
export function followsOther(s: CoreState, candidate: NodeId): boolean {
  const hasOther = s.lead !== 0 && s.lead !== candidate;
  return s.config.checkQuorum && hasOther && s.electionElapsed < s.config.electionTicks;
}

export function onVote(s: CoreState, m: Vote): void {
  commitByVote(s, m.committed);
  const free = s.vote === m.from || (s.vote === 0 && s.lead === 0) || (m.pre && m.term > s.term);
  const granted = free && s.log.isUpToDate(m.last);
  answerVote(s, m, granted);
  // Two nodes that win their pre-votes at once would split the vote, so the higher id gives way.
  if (granted && m.pre && s.role === 'precandidate' && m.from < s.id) becomeFollower(s, s.term, 0);
  if (!granted || m.pre) return;
  must(s.vote === 0 || s.vote === m.from, `second vote in term ${s.term}: ${s.vote}, then ${m.from}`);
  s.electionElapsed = 0;
  s.vote = m.from;
}

export function refuseVote(s: CoreState, m: Vote): void {
  answerVote(s, m, false);
}

function answerVote(s: CoreState, { from, pre, term }: Vote, granted: boolean): void {
  const committed = s.log.committed();
  const head = granted ? { ...s.head(from), term } : s.head(from);
  s.sendAfterAppend({ type: 'vote-ack', ...head, pre, granted, committed });
  s.trace('vote', { to: from, pre, granted });
}

export function onVoteAck(s: CoreState, m: VoteAck): void {
  commitByVote(s, m.committed);
  if (s.role !== (m.pre ? 'precandidate' : 'candidate')) return;
  s.tracker.recordVote(m.from, m.granted);
  tally(s);
}

/**
 * Advances the commit index to the one that a vote or its answer carries. Without this, a
 * membership change could keep the node with the longest log from campaigning, when only nodes that
 * cannot win know that the change is committed.
 */
function commitByVote(s: CoreState, committed: EntryId): void {
  if (s.role === 'leader' || committed.index <= s.log.commit || !s.log.matches(committed)) return;
  s.log.commitTo(committed.index);
  s.trace('commit', { index: committed.index });
  if (s.role === 'follower') return;
  if (s.log.hasUnappliedConfig(s.config.limits.maxApplyBytes)) becomeFollower(s, s.term, 0);
}
