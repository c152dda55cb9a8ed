/** Chooses the revision that the button "Roll back" returns to. Pure. */

import type { ApiRevision, ApiService } from '../model/messages/api-types.ts';
import { findPrevious, followSkip } from '../model/releases/rollback.ts';
import { describeSkip, isSameRelease } from '../model/releases/update.ts';
import type { ServiceSpec } from '../model/spec.ts';

export interface Return {
  readonly revision: number;
  /** The spec that the service then has. */
  readonly spec: ServiceSpec;
  /** A plain `service rollback` goes there. Otherwise it takes `--to`. */
  readonly isPrevious?: true;
  readonly notice?: string;
  /** What the rollback does, if it leads to no earlier revision. */
  readonly effect?: string;
}

/**
 * Chooses the revision before the last change. Docker's previous spec will not always do, since a
 * scaling or a restart replaces it. `history` comes newest first. Undefined: there is nothing to
 * undo.
 */
export function chooseRollback(history: readonly ApiRevision[], service: ApiService): Return | undefined {
  const { Spec, PreviousSpec, TsCluster } = service;
  const [present, ...earlier] = history;
  if (present === undefined) return undefined;
  if (TsCluster?.QueuedSpec !== undefined)
    return { revision: present.Revision, spec: Spec, effect: 'Discards the update that was never made.' };
  const last = earlier.find((one) => !isSameRelease(one.Spec, present.Spec));
  if (last === undefined) return undefined;
  const target = followSkip(history, last);
  // The last change may be the rollback of a revision that has never served.
  if (isSameRelease(target.Spec, present.Spec)) return undefined;
  const { Revision: revision } = target;
  const notice = target !== last && {
    notice: `${Spec.Name} ${describeSkip({ over: [last.Revision], to: revision })}.`,
  };
  if (PreviousSpec !== undefined && findPrevious(history, service) === last) {
    const spec = target === last ? PreviousSpec : { ...target.Spec, Mode: PreviousSpec.Mode };
    return { revision, spec, isPrevious: true, ...notice };
  }
  // `--to` gives the revision as it was.
  const { Spec: named } = earlier.find(({ Revision }) => Revision === revision) ?? target;
  return { revision, spec: { ...named, Mode: Spec.Mode }, ...notice };
}
