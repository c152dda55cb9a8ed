/**
 * Recognises messages that no correct peer sends. A hostile or faulty member must not be able to
 * stop a node, so the core drops such a message before it changes anything. The assertions (`must`)
 * that run after this check can then fail only through a fault of this node.
 */
import { checkConf, members, tryDecodeConfChange } from './confchange.ts';
import type { CoreState } from './state.ts';
import type { Append, InstallSnapshot, Message } from './types.ts';
import { EntryKind } from './types.ts';

/**
 * How far ahead a message's term may be: two years of one election per second. One message must not
 * use up all terms.
 */
const termsAheadMax = 2 ** 26;
/** The highest index of a snapshot. It leaves room for more entries than any log will ever have. */
const snapshotIndexMax = 2 ** 52;

/**
 * Returns why no correct peer sends `m`, or undefined if one may. Messages of earlier terms pass,
 * because they do no harm.
 */
export function refusalOf(s: CoreState, m: Message): string | undefined {
  if (m.term < s.term) return undefined;
  if (m.term - s.term > termsAheadMax) return `term ${m.term} is out of reach of term ${s.term}`;
  switch (m.type) {
    case 'append':
      return rivalry(s, m) ?? brokenSequence(m) ?? contradiction(s, m) ?? otherContent(s, m);
    case 'heartbeat':
      return rivalry(s, m) ?? beyondLog(s, m.commit, 'commits');
    case 'snapshot':
      return rivalry(s, m) ?? invalidSnapshot(m);
    case 'append-ack':
      return s.role === 'leader' && m.term === s.term ? beyondLog(s, m.match ?? 0, 'acknowledges') : undefined;
    default:
      return undefined;
  }
}

/**
 * Refuses a message from a second leader of this term, because a term has only one [paper §5.2].
 */
function rivalry(s: CoreState, m: Message): string | undefined {
  const isRival = m.term === s.term && s.lead !== 0 && s.lead !== m.from;
  return isRival ? `two leaders in term ${s.term}: ${s.lead} and ${m.from}` : undefined;
}

function beyondLog(s: CoreState, index: number, verb: string): string | undefined {
  return index > s.log.lastIndex ? `it ${verb} ${index}, beyond the last index ${s.log.lastIndex}` : undefined;
}

function brokenSequence(m: Append): string | undefined {
  let { index, term } = m.prev;
  for (const entry of m.entries) {
    index += 1;
    if (entry.index !== index || entry.term < term || entry.term > m.term) return 'its entries are not in order';
    if (entry.kind === EntryKind.Config && tryDecodeConfChange(entry.data) === undefined) {
      return `entry ${index} is not a valid membership change`;
    }
    term = entry.term;
  }
  return undefined;
}

/**
 * Refuses an append that contradicts an entry that is committed here. A leader has every committed
 * entry [paper §5.4], unless disks have lost what they stored.
 */
function contradiction({ log }: CoreState, { prev, entries }: Append): string | undefined {
  if (prev.index > log.commit) return undefined;
  const { index, term } = entries[Math.min(log.commit - prev.index, entries.length) - 1] ?? prev;
  const own = log.term(index);
  // The term of a compacted entry is unknown, but terms never fall along a log, so it is at most
  // the committed term.
  const differs = own === undefined ? term > log.committed().term : term !== own;
  return differs ? `its entry ${index} of term ${term} is not the one that is committed here` : undefined;
}

/**
 * Refuses an append with an entry that has other data here under the same index and term. Index and
 * term determine an entry [paper §5.3], unless a forgotten vote made a second leader.
 */
function otherContent({ log }: CoreState, { prev, prevSum, entries }: Append): string | undefined {
  if (prevSum !== undefined && log.matches(prev) && ![0, prevSum].includes(log.sum(prev.index))) {
    return `its entry ${prev.index} of term ${prev.term} has other contents here`;
  }
  const from = Math.max(prev.index + 1, log.firstIndex);
  const to = Math.min(prev.index + entries.length, log.lastIndex);
  const own = from > to ? [] : log.slice(from, to + 1, Number.POSITIVE_INFINITY);
  if (own === 'compacted') return undefined;
  const conflicting = own.find(({ index, term, data }) => {
    const sent = entries[index - prev.index - 1];
    return sent?.term === term && (sent.data.length !== data.length || sent.data.some((byte, at) => byte !== data[at]));
  });
  return conflicting && `its entry ${conflicting.index} of term ${conflicting.term} has other contents here`;
}

function invalidSnapshot({ term, snapshot }: InstallSnapshot): string | undefined {
  const { conf, index } = snapshot;
  if (snapshot.term < 1 || snapshot.term > term || index < 1 || index > snapshotIndexMax) {
    return `no snapshot ends at index ${index} of term ${snapshot.term}`;
  }
  if (conf.voters.length === 0 || members(conf).some((id) => id < 1)) return 'its configuration has no voters';
  return checkConf(conf);
}
