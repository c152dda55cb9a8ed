/** Chooses the revision that the button "Roll back" returns to. Pure. */

import { invalid } from '../lib/errors.ts';
import { sameTaskSpec } from '../model/equal.ts';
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
}

/**
 * Chooses the last revision with other containers, or else the last with other settings. Docker's
 * previous spec will not always do, since a scaling or a restart replaces it. `history` comes
 * newest first. Errors: `invalid`.
 */
export function chooseRollback(history: readonly ApiRevision[], service: ApiService): Return {
  const { Spec, PreviousSpec } = service;
  const earlier = history.slice(1).filter((one) => !isSameRelease(one.Spec, Spec));
  const withOtherContainers = earlier.filter((one) => !hasSameContainers(one.Spec, Spec));
  const candidates = withOtherContainers.length > 0 ? withOtherContainers : earlier;
  const previous = findPrevious(history, service);
  if (PreviousSpec !== undefined && previous !== undefined && previous === candidates[0]) {
    const { Revision, SkipsTo } = previous;
    if (SkipsTo === undefined) return { revision: Revision, spec: PreviousSpec, isPrevious: true };
    return {
      revision: SkipsTo,
      spec: { ...followSkip(history, previous).Spec, Mode: PreviousSpec.Mode },
      isPrevious: true,
      notice: `${Spec.Name} ${describeSkip({ over: [Revision], to: SkipsTo })}.`,
    };
  }
  const served = candidates.find(({ SkipsTo }) => SkipsTo === undefined);
  if (served === undefined)
    throw invalid(`Service ${Spec.Name} has no earlier release to return to. Its tab "Revisions" lists all changes.`);
  return { revision: served.Revision, spec: { ...served.Spec, Mode: Spec.Mode } };
}

function hasSameContainers({ TaskTemplate: one }: ServiceSpec, { TaskTemplate: other }: ServiceSpec): boolean {
  return sameTaskSpec({ ...one, ForceUpdate: 0 }, { ...other, ForceUpdate: 0 });
}
