/** The rows of a stack's history, in words. */

import { listed } from '../lib/listed.ts';
import type { ApiChangeByHand, ApiDeploy, ApiRunning } from '../model/messages/stack-history.ts';
import { shortenCommit } from './update-text.ts';

export interface HistoryRow {
  /** Absent: the row stands for changes by hand, which get a number with the next deploy. */
  readonly deploy?: ApiDeploy;
  readonly number: number | '-';
  readonly at: string;
  readonly commit: string;
  readonly by: string;
  /** Whether its code runs, and whether `stack rollback` would return to it. */
  readonly status: string;
  readonly outcome: string;
}

const byHand = '(by hand)';

/** Lists the rows, newest first. */
export function listHistoryRows(deploys: readonly ApiDeploy[]): readonly HistoryRow[] {
  const changes = deploys.flatMap(({ ChangedSince }) => ChangedSince ?? []);
  return [...changes.map(describeChange), ...deploys.map(describeDeploy)];
}

function describeChange(change: ApiChangeByHand): HistoryRow {
  const outcome = `changed ${listed(change.Services)}`;
  return { number: '-', at: change.At, commit: '', by: byHand, status: describeRunning(change), outcome };
}

function describeDeploy(deploy: ApiDeploy): HistoryRow {
  const { Number: number, At: at, Commit, IsByHand, By = '', IsOffered, IsInPart } = deploy;
  return {
    deploy,
    number,
    at,
    commit: shortenCommit(Commit),
    by: IsByHand ? byHand : By,
    status: [describeRunning(deploy), IsOffered && 'rollback target'].filter(Boolean).join(', '),
    outcome: `${IsInPart ? 'served in part, ' : ''}${[deploy.Outcome, describeCauses(deploy)].filter(Boolean).join(': ')}`,
  };
}

function describeRunning({ Runs, RunsIn = [] }: ApiRunning): string {
  if (Runs === undefined) return '';
  return Runs === 'all' ? 'runs' : `runs in ${listed(RunsIn) || 'part'}`;
}

/** Names each service that has failed with its cause, and then those that have only waited. */
function describeCauses({ Failures, MoreCauses, Causes = [], Message }: ApiDeploy): string {
  if (Failures === undefined) return [Causes.join(', '), Message].filter(Boolean).join(': ');
  const hasOwnCause = Failures.some(({ IsBlocked }) => !IsBlocked);
  const groups = Map.groupBy(Failures, (one) => (one.IsBlocked && hasOwnCause ? 'not updated' : one.Message));
  const texts = Array.from(groups, ([cause, all]) => `${all.map(({ Service }) => Service).join(', ')}: ${cause}`);
  // A refusal may have several lines, and a row has one.
  return [...texts, ...(MoreCauses === undefined ? [] : [`and ${MoreCauses} more`])]
    .join('; ')
    .replaceAll(/\n\s*/g, ' ');
}

/**
 * Gives scripts the facts behind a row's status: whether the deploy was made or returned to last,
 * whether it runs, and whether it is the way back, also if a rollback would do nothing.
 */
export function describeState({ IsPresent, Runs, IsWayBack }: ApiDeploy): string {
  const runs = Runs === 'all' ? 'runs' : Runs && 'runs in part';
  return [IsPresent && 'current', runs, IsWayBack && 'rollback target'].filter(Boolean).join(', ');
}
