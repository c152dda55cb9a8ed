/** The invariants of a node's state. They must stay cheap, because every tick checks them. */
import { checkConf, members } from './confchange.ts';
import type { Progress } from './progress.ts';
import type { CoreState } from './state.ts';

export function invariants(s: CoreState): readonly string[] {
  const broken: string[] = [];
  const expect = (ok: boolean, what: string): void => {
    if (!ok) broken.push(what);
  };
  const { log, role, term, vote, lead, transferee, tracker } = s;
  const { applied, applying, commit, firstIndex, lastIndex } = log;
  const last = log.last();
  const isOrdered = applied <= applying && applying <= commit && commit <= lastIndex;
  expect(isOrdered, `not in order: applied ${applied}, applying ${applying}, commit ${commit}, last ${lastIndex}`);
  expect(firstIndex <= commit + 1, `the log begins at ${firstIndex}, behind commit ${commit}: entries were lost`);
  expect(last.term <= term, `the log ends in term ${last.term}, the node is in term ${term}`);
  expect((role === 'leader') === (lead === s.id), `a ${role} whose leader is ${lead}`);
  expect(role !== 'candidate' || vote === s.id, `a candidate that voted for ${vote} in term ${term}`);
  expect(transferee === 0 || role === 'leader', `a ${role} that transfers the leadership to ${transferee}`);
  expect(s.savedHardState.term <= term, `term ${s.savedHardState.term} was saved, the node is in term ${term}`);
  expect(s.reads.size <= s.config.limits.maxPendingReads, `${s.reads.size} reads wait, beyond the limit`);
  const conf = checkConf(tracker.conf);
  expect(conf === undefined, `the configuration is not valid: ${conf}`);
  const lost = members(tracker.conf).find((id) => tracker.get(id) === undefined);
  expect(lost === undefined, `member ${lost} has no progress`);
  if (role === 'leader') for (const peer of tracker.progress) broken.push(...progressFaults(s, peer));
  return broken;
}

function progressFaults(s: CoreState, { id, match, next, state, inflights }: Progress): string[] {
  const broken: string[] = [];
  const { lastIndex } = s.log;
  if (match >= next || match > lastIndex) broken.push(`node ${id}: match ${match}, next ${next}, log to ${lastIndex}`);
  const { count } = inflights;
  if (count > (state === 'replicate' ? s.config.limits.maxInflightMessages : 0)) {
    broken.push(`node ${id}: ${count} appends without an answer in state ${state}`);
  }
  return broken;
}
