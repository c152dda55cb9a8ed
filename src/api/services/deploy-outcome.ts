/** The outcome of a deploy, as the history of its stack shows it. */

import { defined, nonEmpty } from '../../lib/defined.ts';
import type { ApiDeploy } from '../../model/messages/stack-history.ts';
import type { DeployRecord } from '../../model/releases/deploy-record.ts';
import { findDeploy, findHistory } from '../../model/releases/deploys.ts';
import type { Stack } from '../../releases/rollback/stack-return.ts';

/** Converts the outcome of a deploy that `withOutcome` has judged. */
export function convertOutcome(
  { history, services }: Stack,
  { number, outcome }: DeployRecord,
): Pick<ApiDeploy, 'Outcome'> & Partial<ApiDeploy> {
  const { state = 'unfinished', failures = [] } = outcome ?? {};
  const isOvertaken = number !== history.present || history.returningTo !== undefined;
  const stored = findDeploy(findHistory(services), number)?.outcome;
  const isStored =
    state === 'unfinished' || (stored?.state === state && stored.failures?.length === outcome?.failures?.length);
  return {
    Outcome: state,
    ...nonEmpty({
      Causes: outcome?.services ?? [],
      Failures: failures.map(({ service, message, isBlocked }) => ({
        Service: service,
        Message: message,
        ...defined({ IsBlocked: isBlocked }),
      })),
    }),
    ...defined({ Message: outcome?.message, MoreCauses: outcome?.more, IsInPart: outcome?.isInPart }),
    ...(isOvertaken ? { IsOvertaken: true } : defined({ IsOpen: outcome?.isOpen })),
    ...(!isStored && { IsUnstored: true }),
  };
}
