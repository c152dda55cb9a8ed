/** Refuses a write of a service that newly puts stored data at risk, whichever client sends it. */

import { invalid } from '../../../lib/errors.ts';
import { findSecondServerRefusal, findSharedStorageRefusal } from '../../../volumes/checks/database-risks.ts';
import { findKeptVolumeRefusal } from '../../../volumes/checks/kept-changes.ts';
import { findRelativeDeviceRefusal } from '../../../volumes/checks/relative-device.ts';
import type { FindRefusal, ServiceWrite } from '../../../volumes/checks/service-write.ts';
import { findSplitRefusal } from '../../../volumes/checks/split.ts';

/**
 * `change`: somebody asks for a spec. `return`: a rollback, a start or a one-off uses a spec that
 * has been accepted before. That is often a repair, so only what destroys data at once may stop it.
 */
export type WriteKind = 'change' | 'return';

/** Neither answer to a split is right for a database, so the refusal of its servers wins. */
const findReplicasRefusal: FindRefusal = (write) => findSecondServerRefusal(write) ?? findSplitRefusal(write);

const checks: Readonly<Record<WriteKind, readonly FindRefusal[]>> = {
  change: [findRelativeDeviceRefusal, findKeptVolumeRefusal, findReplicasRefusal, findSharedStorageRefusal],
  return: [findSecondServerRefusal],
};

/** Lists all reasons to refuse the write, each with its way on. */
export function listNewRisks(write: ServiceWrite, kind: WriteKind): readonly string[] {
  return checks[kind].flatMap((findRefusal) => findRefusal(write) ?? []);
}

/** Errors: `invalid`, with all refusals. */
export function refuseNewRisks(write: ServiceWrite, kind: WriteKind): void {
  const refusals = listNewRisks(write, kind);
  if (refusals.length > 0) throw invalid(refusals.join('\n'));
}
