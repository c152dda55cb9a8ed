/**
 * Tasks for the host's disk and state machine, and what their completion proves. An append task
 * proves that the log is durable up to its end, as long as the term is the same. In a later term it
 * proves nothing: other entries may have replaced those of the task, and later the same index and
 * term may have come back. The task that carries the new term then covers the whole log again.
 */
import { onOwnVoteDurable } from './election.ts';
import { must } from './errors.ts';
import { maybeAutoLeave } from './proposals.ts';
import { onOwnDurable, payloadBytes } from './replication.ts';
import type { CoreState } from './state.ts';
import type { AppendTask, ApplyTask, HardState } from './types.ts';

function isSame(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.commit === b.commit;
}

/**
 * Whether a received snapshot has to wait. It replaces the state machine, so it waits until nothing
 * is being applied.
 */
function mustSnapshotWait(s: CoreState): boolean {
  return s.log.unstable.nextSnapshot() !== undefined && s.appliesInProgress.length > 0;
}

function hasWrites(s: CoreState): boolean {
  const { unstable } = s.log;
  return unstable.hasNextEntries() || unstable.nextSnapshot() !== undefined || !isSame(s.hardState, s.savedHardState);
}

export function hasAppend(s: CoreState): boolean {
  return !mustSnapshotWait(s) && (s.messagesAfterAppend.length > 0 || hasWrites(s));
}

export function takeAppend(s: CoreState): AppendTask | undefined {
  if (!hasAppend(s)) return undefined;
  const onDurable = s.messagesAfterAppend;
  s.messagesAfterAppend = [];
  if (!hasWrites(s) && s.appendsInProgress.length === 0) {
    // The state that these messages depend on is already durable.
    s.messages.push(...onDurable);
    return undefined;
  }
  const { log, hardState, savedHardState } = s;
  const entries = log.unstable.nextEntries();
  const snapshot = log.unstable.nextSnapshot();
  const seq = (s.appendSeq += 1);
  s.appendsInProgress.push({ seq, term: s.term, last: log.last(), vote: s.vote, ...(snapshot && { snapshot }) });
  s.savedHardState = hardState;
  log.unstable.acceptInProgress();
  const hasNewVote = hardState.term !== savedHardState.term || hardState.vote !== savedHardState.vote;
  return {
    seq,
    ...(!isSame(hardState, savedHardState) && { hardState }),
    ...(snapshot && { snapshot }),
    entries,
    mustSync: entries.length > 0 || snapshot !== undefined || hasNewVote,
    onDurable,
  };
}

export function appended(s: CoreState, { seq }: AppendTask): void {
  const task = s.appendsInProgress.shift();
  must(task?.seq === seq, `append task ${seq} was reported, ${task?.seq ?? 'none'} is next`);
  if (task.snapshot) {
    s.log.stableSnapshotTo(task.snapshot);
    s.appliedConf = task.snapshot.conf;
    s.appliedConfIndex = task.snapshot.index;
  }
  if (task.term !== s.term) return;
  s.log.unstable.stableTo(task.last);
  if (task.vote === s.id) onOwnVoteDurable(s);
  // In one term a leader's log only grows.
  if (s.role === 'leader') onOwnDurable(s, Math.min(task.last.index, s.log.stableIndex));
}

export function hasApply(s: CoreState): boolean {
  return s.log.applicable > s.log.applying && s.applyingBytes < s.config.limits.maxApplyBytes;
}

export function takeApply(s: CoreState): ApplyTask | undefined {
  if (!hasApply(s)) return undefined;
  const entries = s.log.takeApplicable(s.config.limits.maxApplyBytes - s.applyingBytes);
  const bytes = payloadBytes(entries);
  const seq = (s.applySeq += 1);
  s.appliesInProgress.push({ seq, last: s.log.applying, bytes });
  s.applyingBytes += bytes;
  return { seq, entries, bytes };
}

export function applied(s: CoreState, { seq }: ApplyTask): void {
  const task = s.appliesInProgress.shift();
  must(task?.seq === seq, `apply task ${seq} was reported, ${task?.seq ?? 'none'} is next`);
  s.applyingBytes -= task.bytes;
  s.log.appliedTo(task.last);
  s.uncommittedBytes = Math.max(0, s.uncommittedBytes - task.bytes);
  maybeAutoLeave(s);
}
