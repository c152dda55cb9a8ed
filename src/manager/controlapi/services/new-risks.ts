/** Refuses a write of a service that newly puts stored data at risk, whichever client sends it. */

import { invalid } from '../../../lib/errors.ts';
import { judgeSecondServer, judgeSharedStorage } from '../../../volumes/database-risks.ts';
import { judgeKeptVolumes } from '../../../volumes/kept-changes.ts';
import type { Judge, ServiceWrite } from '../../../volumes/service-write.ts';
import { judgeSplit } from '../../../volumes/split.ts';

/**
 * `change`: somebody asks for a spec. `return`: a rollback or a start brings back a spec that has
 * been accepted before. That is often a repair, so only what destroys data at once may stop it.
 */
export type WriteKind = 'change' | 'return';

const judges: Readonly<Record<WriteKind, readonly Judge[]>> = {
  change: [judgeKeptVolumes, judgeSecondServer, judgeSharedStorage, judgeSplit],
  return: [judgeSecondServer],
};

/** Errors: `invalid`, with the first refusal. */
export function refuseNewRisks(write: ServiceWrite, kind: WriteKind): void {
  for (const judge of judges[kind]) {
    const refusal = judge(write);
    if (refusal !== undefined) throw invalid(refusal);
  }
}
