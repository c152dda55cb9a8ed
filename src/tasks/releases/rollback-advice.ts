/** Chooses the rollback to advise for a change that has failed. Pure. */

import { hasSchedule } from '../../model/job.ts';
import type { Service } from '../../model/objects.ts';
import type { Problem } from '../../model/problem.ts';
import { stackLabel } from '../../model/service-labels.ts';
import type { ClusterView } from '../../model/view.ts';
import { isJob } from '../slot.ts';
import { getHold } from './hold.ts';
import { isMigration, migrationsOf } from './migration.ts';
import { listHeldRotations } from './rotation.ts';
import { findSkip } from './trial.ts';

/** What a deploy has brought goes back with its stack, or the services would mix two releases. */
export function adviseRollback(view: ClusterView, service: Service, now: number): Problem['remedy'] {
  const stack = service.spec.Labels[stackLabel];
  if (stack !== undefined && goesBackWithStack(view, service, now))
    return [{ run: `tscluster stack rollback ${stack}` }];
  // The rollback of a held job would run its earlier version.
  const isHeldJob = keepsItsSpec(view, service) && service.updateStatus === undefined;
  return service.previousSpec === undefined || isHeldJob
    ? []
    : [{ run: `tscluster service rollback ${service.spec.Name}` }];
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
