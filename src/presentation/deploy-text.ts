/** The words for one deploy in the history of a stack. */

import type { ApiDeploy } from '../model/messages/stack-history.ts';

export function describeAuthor({ IsByHand, By = '' }: ApiDeploy): string {
  return IsByHand ? '(by hand)' : By;
}

export function describeOutcome({ Outcome, Causes = [], Message, IsInPart }: ApiDeploy): string {
  const text = [Outcome, Causes.join(', '), Message].filter(Boolean).join(': ');
  return IsInPart ? `served in part, ${text}` : text;
}

/** Says whether the deploy is the present one, whether it runs, and whether a rollback takes it. */
export function describeMarks({ IsPresent, Runs, IsWayBack }: ApiDeploy): string {
  const runs = Runs === 'all' ? 'runs' : Runs && 'runs in part';
  return [IsPresent && 'current', runs, IsWayBack && 'rollback target'].filter(Boolean).join(', ');
}
