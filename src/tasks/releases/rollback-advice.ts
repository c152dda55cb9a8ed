/** Chooses the rollback to advise for a change that has failed. Pure. */

import { listVersions } from '../../model/file-versions.ts';
import { hasSchedule } from '../../model/job.ts';
import type { Service } from '../../model/objects.ts';
import type { Problem } from '../../model/problem.ts';
import { stackLabel } from '../../model/service-labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { isJob } from '../slot.ts';
import { hasVersionFailed } from './failed-versions.ts';
import { getHold } from './hold.ts';
import { isMigration, isRolledBack, migrationsOf, sameCode } from './migration.ts';
import { listHeldRotations, sameRelease } from './rotation.ts';
import { findSkip, judgeRevisions } from './trial.ts';

/** What a deploy has brought goes back with its stack, or the services would mix two releases. */
export function adviseRollback(view: ClusterView, service: Service, now: number): Problem['remedy'] {
  const stack = service.spec.Labels[stackLabel];
  if (stack !== undefined && goesBackWithStack(view, service, now))
    return [{ run: `tscluster stack rollback ${stack}` }];
  // The same rollback again would end on the same code.
  const further = isRolledBack(service) && !keepsItsSpec(view, service) ? adviseAfterRollback(view, service, now) : [];
  if (further.length > 0) return further;
  // The rollback of a held job would run its earlier version.
  const isHeldJob = keepsItsSpec(view, service) && service.updateStatus === undefined;
  return service.previousSpec === undefined || isHeldJob
    ? []
    : [{ run: `tscluster service rollback ${service.spec.Name}` }];
}

/**
 * Names the last revision that has served, for a rollback that has ended on one which never has.
 * That can be code that the service got while it was stopped, or a kept password with a typo.
 */
export function adviseAfterRollback(view: ClusterView, service: Service, now: number): Problem['remedy'] {
  const revisions = judgeRevisions(view, service, now);
  const failed = revisions.filter(({ trial }) => trial !== undefined);
  if (revisions.at(-1)?.trial === undefined) return [];
  // A revision that was never tried has no trial, but its code or files may have failed elsewhere.
  const target = revisions.findLast(
    ({ number, spec: { TaskTemplate } }) =>
      failed.every((one) => one.number < number || !sameCode(one.spec.TaskTemplate, TaskTemplate)) &&
      !listVersions(TaskTemplate).some((version) => hasVersionFailed(view, version, now)),
  );
  if (target === undefined) return [];
  // Old code must not meet data that newer code has changed, unless it does so already.
  const isOther = ({ TaskTemplate }: ServiceSpec): boolean =>
    !sameRelease(service, TaskTemplate, target.spec.TaskTemplate);
  const isRisky =
    isOther(service.spec) &&
    failed.some(({ number, spec, trial }) => number > target.number && trial?.mayHaveWritten === true && isOther(spec));
  return isRisky ? [] : [{ run: `tscluster service rollback --to ${target.number} ${service.spec.Name}` }];
}

function goesBackWithStack(view: ClusterView, service: Service, now: number): boolean {
  const all = [...view.list('service')].filter(
    ({ spec }) => spec.Labels[stackLabel] === service.spec.Labels[stackLabel],
  );
  const last = Math.max(...all.map(({ deployed }) => deployed?.Number ?? 0));
  const isUndone = (one: Service): boolean =>
    hasDeployedChange(view, one, now) && (one.deployed?.Number === last || getHold(view, one) !== undefined);
  // The command refuses a deploy of nothing but jobs that have begun.
  const isWritten = (one: Service): boolean => !keepsItsSpec(view, one) || getHold(view, one) !== undefined;
  // A rotation goes on once the migration that holds it is taken back.
  const migrations = listHeldRotations(view, service).length > 0 ? migrationsOf(service.spec.Labels) : [];
  const causes = [service, ...all.filter(({ spec }) => migrations.includes(spec.Name))];
  return causes.some(isUndone) && all.some((one) => isUndone(one) && isWritten(one));
}

/** Whether it has the spec of its last deploy, or nothing has served since before that one. */
function hasDeployedChange(view: ClusterView, service: Service, now: number): boolean {
  const { deployed, revision = 1 } = service;
  if (deployed?.Before === undefined) return false;
  const { Revision } = deployed.After;
  const rolledBackSince = (service.rollbackRevision ?? 0) > Revision;
  return (
    Revision === revision || (!rolledBackSince && (findSkip(view, service, revision, now)?.to ?? revision) < Revision)
  );
}

function keepsItsSpec(view: ClusterView, service: Service): boolean {
  return (isJob(service) && !hasSchedule(service.spec.Labels)) || isMigration(view, service);
}
