/**
 * Appends the host's proposals (payloads and membership changes) to the leader's log, within
 * limits.
 */
import { changeConf, encodeConfChange, isJoint } from './confchange.ts';
import type { CoreState } from './state.ts';
import type { ConfChange, DropReason, Entry, EntryId, Proposed } from './types.ts';
import { EntryKind } from './types.ts';

export function propose(s: CoreState, payloads: readonly Uint8Array[]): Proposed {
  const reason = obstacle(s) ?? overLimit(s, payloads);
  if (reason !== undefined) return { ok: false, reason, leader: s.lead };
  return { ok: true, at: append(s, payloads, EntryKind.Normal) };
}

export function proposeConfChange(s: CoreState, change: ConfChange): Proposed {
  const reason = obstacle(s) ?? confObstacle(s, change) ?? overLimit(s, [encodeConfChange(change)]);
  if (reason === undefined) return { ok: true, at: appendConfChange(s, change) };
  s.trace('conf-refused', { reason, pending: s.pendingConfIndex, applied: s.log.applied });
  return { ok: false, reason, leader: s.lead };
}

/** Appends a membership change. Every node checks the change again when it applies the entry. */
export function appendConfChange(s: CoreState, change: ConfChange): EntryId {
  const at = append(s, [encodeConfChange(change)], EntryKind.Config);
  s.pendingConfIndex = at.index;
  return at;
}

/**
 * Leaves a joint configuration with `autoLeave` once the entry that began it is applied [thesis
 * §4.3]. A later call tries again if leaving is not possible now. The limit on uncommitted bytes
 * does not apply, because clients may have used it up.
 */
export function maybeAutoLeave(s: CoreState): void {
  if (s.role !== 'leader' || !s.tracker.conf.autoLeave) return;
  if (s.log.applied < s.pendingConfIndex || s.confIndex > s.log.applied || obstacle(s) !== undefined) return;
  const { index } = appendConfChange(s, { transition: 'auto', ops: [] });
  s.trace('auto-leave', { index });
}

function obstacle(s: CoreState): DropReason | undefined {
  if (s.role !== 'leader') return s.lead === 0 ? 'no-leader' : 'not-leader';
  if (s.tracker.get(s.id) === undefined) return 'not-member';
  return s.transferee === 0 ? undefined : 'transferring';
}

/**
 * Returns a reason to drop payloads that would exceed the limit on uncommitted bytes. With nothing
 * uncommitted, any size is accepted: otherwise a large entry would be refused for ever.
 */
function overLimit(s: CoreState, payloads: readonly Uint8Array[]): DropReason | undefined {
  let bytes = 0;
  for (const payload of payloads) bytes += payload.byteLength;
  if (bytes === 0 || s.uncommittedBytes === 0) return undefined;
  return s.uncommittedBytes + bytes > s.config.limits.maxUncommittedBytes ? 'too-much-uncommitted' : undefined;
}

function confObstacle(s: CoreState, change: ConfChange): DropReason | undefined {
  if (s.pendingConfIndex > s.log.applied) return 'conf-pending';
  const { conf } = s.tracker;
  const isLeave = change.ops.length === 0;
  const areIdsValid = change.ops.every(({ id }) => Number.isSafeInteger(id) && id >= 1);
  return isJoint(conf) === isLeave && areIdsValid && changeConf(conf, change).ok ? undefined : 'conf-invalid';
}

function append(s: CoreState, payloads: readonly Uint8Array[], kind: EntryKind): EntryId {
  const first = s.log.lastIndex + 1;
  const entries: Entry[] = [];
  for (const data of payloads) {
    entries.push({ term: s.term, index: first + entries.length, kind, data });
    s.uncommittedBytes += data.byteLength;
  }
  s.log.append(entries);
  s.appendsDue = true;
  return { term: s.term, index: first };
}
