/**
 * Puts configurations in force when their entries are applied [thesis §4], and transfers the
 * leadership.
 */
import { changeConf } from './confchange.ts';
import { maybeAutoLeave } from './proposals.ts';
import { tallyReads } from './reads.ts';
import { maybeCommit, sendTimeoutNow } from './replication.ts';
import { becomeFollower } from './roles.ts';
import type { CoreState } from './state.ts';
import type { ConfChange, ConfState, DropReason, EntryId, Index, NodeId } from './types.ts';

/**
 * Applies the membership change of the entry `at`, and returns the configuration as of that entry.
 */
export function applyConfChange(s: CoreState, change: ConfChange, at: EntryId): ConfState {
  if (at.index <= s.appliedConfIndex) return s.appliedConf;
  s.appliedConfIndex = at.index;
  const result = changeConf(s.appliedConf, change);
  if (!result.ok) {
    // Every node reaches the same result and ignores the entry.
    s.trace('conf-ignored', { index: at.index, why: result.why });
    return s.appliedConf;
  }
  s.appliedConf = result.conf;
  // A snapshot on its way to the disk may have put a later configuration in force.
  if (at.index > s.confIndex) switchTo(s, result.conf, at.index);
  return result.conf;
}

function switchTo(s: CoreState, conf: ConfState, index: Index): void {
  s.confIndex = index;
  s.tracker.setConf(conf, { epoch: index, lastIndex: s.log.lastIndex });
  s.trace('conf', { index, conf: s.tracker.conf });
  if (s.role !== 'leader') return;
  if (!s.tracker.isVoter(s.id)) {
    becomeFollower(s, s.term, 0);
    return;
  }
  // The quorum may be smaller now, and new members need not wait for the next heartbeat.
  maybeCommit(s);
  tallyReads(s);
  s.appendsDue = true;
  if (s.transferee !== 0 && !s.tracker.conf.voters.includes(s.transferee)) abortTransfer(s);
}

/**
 * Gives up the transfer, so that the leader keeps leading. It then leaves a joint configuration
 * that has waited for the end of the transfer.
 */
export function abortTransfer(s: CoreState): void {
  s.trace('transfer-aborted', { to: s.transferee });
  s.transferee = 0;
  maybeAutoLeave(s);
}

export function transferLeadership(s: CoreState, target: NodeId): 'started' | DropReason {
  if (s.role !== 'leader') return s.lead === 0 ? 'no-leader' : 'not-leader';
  const peer = s.tracker.get(target);
  if (!peer || target === s.id || !s.tracker.conf.voters.includes(target)) return 'not-member';
  if (s.transferee === target) return 'started';
  s.electionElapsed = 0;
  s.transferee = target;
  s.trace('transfer', { to: target });
  if (peer.match === s.log.lastIndex) sendTimeoutNow(s, target);
  else s.appendsDue = true;
  return 'started';
}
