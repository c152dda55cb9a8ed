/** Judges the ports that a write or a plan changes (`tasks/ports/changes.ts`). */

import { invalid } from '../../../lib/errors.ts';
import { sameSpec } from '../../../model/equal.ts';
import { lookup } from '../../../model/lookup.ts';
import type { PlanRequest } from '../../../model/messages/control.ts';
import type { RefusedService } from '../../../model/messages/plan-findings.ts';
import type { Service } from '../../../model/objects.ts';
import { withChangedTargets } from '../../../model/services/changed-targets.ts';
import type { ChangedTarget } from '../../../model/services/service.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';
import { findPortChangeRefusal, listTargetsToAwait } from '../../../tasks/ports/changes.ts';
import type { Transaction } from '../../store/port.ts';
import type { Inquiry } from '../services/inquiry.ts';

interface Update {
  readonly view: ClusterView;
  readonly service: Service;
  readonly spec: ServiceSpec;
}

/**
 * Refuses an update whose changed port would lead past the tasks. Call it within
 * `inquiry.transact`, before `awaitAnswers`: without the answers it refuses nothing.
 * Errors: `invalid`.
 */
export function refuseWrongPorts(inquiry: Inquiry, update: Update): void {
  const refusal = findPortChangeRefusal({ ...update, examine: inquiry.examine });
  if (refusal !== undefined) throw invalid(refusal);
}

/**
 * Checks an update like `refuseWrongPorts`, and returns the service's `changedTargets` after it. A
 * deploy's step is never refused: it may be halfway through a swap of two ports, and the deploy's
 * plan has checked the final specs.
 */
export function checkPortChanges(inquiry: Inquiry, update: Update, isStep: boolean): readonly ChangedTarget[] {
  if (!isStep) refuseWrongPorts(inquiry, update);
  return listTargetsToAwait({ ...update, examine: inquiry.examine });
}

export function recordChangedTargets(tx: Transaction, id: string, records: readonly ChangedTarget[]): void {
  const service = lookup(tx, 'service', id);
  if (!sameSpec(service.changedTargets ?? [], records)) tx.update('service', withChangedTargets(service, records));
}

/** Lists the refusals of a deploy's changed ports. `after` has all its writes. */
export async function listPortRefusals(
  inquiry: Inquiry,
  { before, after }: { readonly before: ClusterView; readonly after: ClusterView },
  { services = [] }: PlanRequest,
): Promise<readonly RefusedService[]> {
  const listRefused = (): readonly RefusedService[] =>
    [...new Set(services.flatMap(({ id }) => id ?? []))].flatMap((id) => {
      const [service, spec] = [before.get('service', id), after.get('service', id)?.spec];
      const reason =
        service && spec && findPortChangeRefusal({ view: before, service, spec, examine: inquiry.examine });
      return spec === undefined || reason === undefined ? [] : { name: spec.Name, reason };
    });
  listRefused();
  if (!inquiry.isOpen) return [];
  await inquiry.ask();
  return listRefused();
}
