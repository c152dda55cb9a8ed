/**
 * What a user should know before a cluster that lost the majority of its managers continues with
 * one of them: which managers answer, which of them has the newest data, and what may be lost.
 */
import { ClusterError } from '../lib/errors.ts';
import type { RecoveryReport, SurveyedManager } from '../model/messages/recovery.ts';
import type { Dialer, GroupState } from '../rpc/port.ts';
import { type GroupOptions, groupOf, groupStateOf } from './group.ts';

export interface SurveyOptions extends GroupOptions {
  readonly nodeId: string;
  readonly dialer: Dialer;
}

type Found = SurveyedManager & { readonly state?: GroupState };

const emptyLogMessage =
  'this manager has no copy of the cluster\'s state: run "tscluster recover" on another manager. ' +
  'If none is left, run "tscluster restore" here with a backup';

/**
 * Queries all other managers. The caller adds the report's locally known fields. Errors:
 * `failed_precondition` when this manager's log is empty.
 */
export async function survey(options: SurveyOptions): Promise<Pick<RecoveryReport, 'refusal' | 'managers'>> {
  const { nodeId, consensus } = options;
  const own = groupStateOf(options);
  if (own.lastIndex === 0) throw new ClusterError('failed_precondition', emptyLogMessage);
  const found = await Promise.all(
    consensus
      .members()
      .map((member) => describe(options, member, member.nodeId === nodeId ? own : ask(options, member.addr))),
  );
  const managers = found.map((one): SurveyedManager => {
    const { state: _, ...manager } = one;
    return manager;
  });
  return { refusal: refusalOf(own, found), managers };
}

async function ask(options: SurveyOptions, addr: string): Promise<GroupState | undefined> {
  const peer = options.dialer.dial(addr);
  try {
    const state = await peer.compareGroups(groupOf(options));
    return state.hasNoRaft === true ? undefined : state;
  } catch {
    return undefined;
  } finally {
    peer.close();
  }
}

async function describe(
  { view, nodeId: selfId }: SurveyOptions,
  { nodeId, addr }: { readonly nodeId: string; readonly addr: string },
  answer: GroupState | Promise<GroupState | undefined>,
): Promise<Found> {
  const state = await answer;
  const hostname = view.get('node', nodeId)?.description?.hostname ?? nodeId;
  const known = state === undefined ? {} : { state, changedAt: state.changedAt };
  return { nodeId, hostname, addr, isSelf: nodeId === selfId, ...known };
}

/** Says why the cluster must not continue with this manager alone. Returns '' if it may. */
function refusalOf(own: GroupState, managers: readonly Found[]): string {
  const answering = managers.flatMap(({ state }) => state ?? []);
  const leader = answering.flatMap((state) => state.leader ?? [])[0];
  if (leader !== undefined) return `the cluster has a leader, at ${leader}: there is nothing to recover`;
  if (answering.length > managers.length / 2)
    return `${answering.length} of ${managers.length} managers answer, which is a majority: they elect a leader by themselves, within seconds`;
  const newer = managers.find(({ state }) => state !== undefined && isNewer(state, own));
  if (newer === undefined) return '';
  return `${newer.hostname} has newer data than this manager: run "tscluster recover" there. To do without that data, stop its daemon first`;
}

function isNewer(one: GroupState, other: GroupState): boolean {
  return one.lastTerm > other.lastTerm || (one.lastTerm === other.lastTerm && one.lastIndex > other.lastIndex);
}
