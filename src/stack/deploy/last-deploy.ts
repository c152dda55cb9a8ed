/** What the services of a stack remember of deploys, and what follows from it. Pure. */

import { sameService } from '../../model/equal.ts';
import type { ApiRevision, ApiService } from '../../model/messages/api-types.ts';
import { keepingReplicas } from '../../model/schedules/autoscale.ts';
import { hasSchedule, isJobSpec } from '../../model/services/job.ts';
import { ownLabels } from '../../model/services/labels.ts';
import type { Deployed } from '../../model/services/service.ts';
import { diffSpecs, type FieldChange } from '../../model/services/spec-diff.ts';
import type { Labels, ServiceSpec } from '../../model/spec.ts';

/** Returns the newest record of a deploy that any of these services has. */
export function lastDeployOf(services: readonly ApiService[]): Deployed | undefined {
  return services
    .flatMap(({ TsCluster }) => TsCluster?.Deployed ?? [])
    .sort((one, other) => one.Number - other.Number || one.Step - other.Step)
    .at(-1);
}

/**
 * Lists the changes since the last deploy that were no rollbacks. `history` is newest first. The
 * list is empty for a service that another client deploys, of which nothing is known.
 */
export function madeByHand(
  { Spec, TsCluster }: ApiService,
  history: readonly ApiRevision[],
  networks: ReadonlyMap<string, string>,
): readonly FieldChange[] {
  const { After, Before } = TsCluster?.Deployed ?? {};
  if (After === undefined) return [];
  const since = history.filter(({ Revision }) => Revision > After.Revision);
  const edits = since.flatMap(({ Spec: spec, IsRollback }, at) => {
    const earlier = history[at + 1]?.Spec;
    return IsRollback || earlier === undefined ? [] : diffSpecs({ ...earlier, Mode: spec.Mode }, spec, networks);
  });
  // Scaling makes no revision, so the mode is compared with the deploy's record.
  const { Mode } = (since.some(({ IsRollback }) => IsRollback) && Before) || After;
  return [...edits, ...diffSpecs(keepingReplicas({ ...Spec, Mode }, Spec), Spec)];
}

/**
 * Whether the service is a migration or a job without a schedule, which runs once for each change.
 * Its earlier version would meet the data of the later version.
 */
export function isMigration({ Spec }: ApiService, stack: readonly ApiService[]): boolean {
  return (
    (isJobSpec(Spec) && !hasSchedule(Spec.Labels)) ||
    isAwaited(
      Spec.Name,
      stack.map((other) => other.Spec.Labels),
    )
  );
}

/** Whether a service with one of these sets of labels waits for `service` to complete. */
export function isAwaited(service: string, others: readonly (Labels | undefined)[]): boolean {
  return others
    .flatMap((labels) => ownLabels.dependsOn.read(labels))
    .some(({ name, condition }) => name === service && condition === 'service_completed_successfully');
}

/** Whether `spec` is the one that the last deploy gave the service, and that was rolled back. */
export function isRepeat(
  { TsCluster }: ApiService,
  [current, before]: readonly ApiRevision[],
  spec: ServiceSpec,
): boolean {
  if (!current?.IsRollback || before === undefined) return false;
  return before.Revision === TsCluster?.Deployed?.After.Revision && sameService(before.Spec, spec);
}
