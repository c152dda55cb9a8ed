/** Writes the record that a migration or job was cancelled (`model/releases/cancellation.ts`). */
import { invalid } from '../../lib/errors.ts';
import type { Service } from '../../model/objects.ts';
import { describeKeptCode, findCancellation, getRunNumber, hasChanged } from '../../model/releases/cancellation.ts';
import { currentRevision, revisionsOf } from '../../model/releases/revisions.ts';
import { hasSchedule } from '../../model/services/job.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { ServiceSpec, TaskSpec } from '../../model/spec.ts';
import { completionOf } from '../../tasks/outcome.ts';
import { sameDeploy, sameStack } from '../../tasks/releases/change.ts';
import { listRequiredMigrations } from '../../tasks/releases/dependencies.ts';
import {
  hasRunBefore,
  isMigration,
  listDependants,
  listRunSpecs,
  migrationsOf,
} from '../../tasks/releases/migration.ts';
import { hasReleaseRun, sameRelease } from '../../tasks/releases/rotation.ts';
import { isJob } from '../../tasks/slot.ts';
import type { Draft, Transaction } from '../store/port.ts';

/**
 * Marks the unfinished migrations of the release that `service` leaves for the spec `kept`.
 * `isWholeDeploy` says that this is a step of `stack rollback`.
 */
export function cancelMigrations(tx: Transaction, service: Service, kept: ServiceSpec, isWholeDeploy = false): void {
  const { Labels, TaskTemplate } = service.spec;
  const awaited = migrationsOf(Labels);
  const candidates = new Set([
    ...awaited.flatMap((name) => tx.serviceByName(name) ?? []),
    ...(isWholeDeploy ? tx.servicesOfStack(Labels[stackLabel] ?? '') : []),
  ]);
  for (const job of [...candidates].filter(({ id }) => id !== service.id)) {
    const isOfDeploy = isWholeDeploy && sameDeploy(job, service) && isMigration(tx, job);
    if (!isOfDeploy && !awaited.includes(job.spec.Name)) continue;
    const completion = completionOf(tx, job);
    // A migration that somebody runs ahead of the next release is no part of this release.
    const isOfRelease = isOfDeploy || completion === 'failed' || !hasRunBefore(tx, service, TaskTemplate);
    if (completion !== 'succeeded' && isOfRelease) recordKeptCode(tx, job, service, kept);
  }
}

/** Marks a job or migration of a deploy that is rolled back, so that neither version of it runs. */
export function cancelJob(tx: Transaction, job: Service): void {
  if (!isMigration(tx, job) && (!isJob(job) || hasSchedule(job.spec.Labels)))
    throw invalid(`service ${job.spec.Name} does not run once: roll it back instead`);
  if (completionOf(tx, job) !== 'succeeded') recordKeptCode(tx, job, job, job.spec);
}

/** Keeps a job cancelled through an update that does not ask for its run. */
export function keepCancellation(before: Service, next: Draft<'service'>): Draft<'service'> {
  const record = findCancellation(before);
  return record === undefined ? next : { ...next, takenBack: { ...record, Run: getRunNumber({ ...before, ...next }) } };
}

/**
 * Whether the deploy that gave `service` this code also changed a service that requires the
 * migration `job`, and that service's code of this deploy has run. The deploy's migration has then
 * succeeded. A dependant that is stopped, scheduled or scaled to 0 has no run of its own to show
 * that.
 */
function hasDeployRun(tx: Transaction, job: Service, service: Service, code: TaskSpec): boolean {
  const deploy = findFirstDeploy(tx, service, code);
  const isWitness = (other: Service): boolean =>
    sameStack(other, service) &&
    listRequiredMigrations(tx, other).some(({ id }) => id === job.id) &&
    listRunSpecs(tx, other).some((spec) => findFirstDeploy(tx, other, spec) === deploy);
  return deploy !== undefined && listDependants(tx, job).some(isWitness);
}

/**
 * Finds the number of the deploy that first gave the service this code. Undefined: another command
 * did, or the history no longer reaches back to the change.
 */
function findFirstDeploy(tx: Transaction, service: Service, code: TaskSpec): number | undefined {
  const history = [...revisionsOf(tx, service.id), currentRevision(service)];
  const first = history.find(({ spec }) => sameRelease(service, spec.TaskTemplate, code));
  return first === history[0] && first?.number !== 1 ? undefined : first?.deploy;
}

/**
 * Whether this code came with the deploy of the migration `job`, to a service that does not require
 * the migration. Such code starts although the migration has failed, but it belongs to the release
 * that is cancelled.
 */
function hasRunAhead(tx: Transaction, job: Service, service: Service, code: TaskSpec): boolean {
  if (job.deployed === undefined || !sameStack(job, service)) return false;
  const isRequired = listRequiredMigrations(tx, service).some(({ id }) => id === job.id);
  return !isRequired && findFirstDeploy(tx, service, code) === job.deployed.Number;
}

function recordKeptCode(tx: Transaction, job: Service, service: Service, kept: ServiceSpec): void {
  const known = findCancellation(job)?.Kept ?? [];
  const others = listDependants(tx, job).filter(({ id }) => id !== service.id);
  const isDependant = migrationsOf(service.spec.Labels).includes(job.spec.Name);
  const added = [...others, ...(isDependant ? [service] : [])].flatMap((dependant) => {
    const spec = dependant === service ? kept : dependant.spec;
    // A rollback can also return to code that has never run, and that may need the migration.
    const isKept =
      hasReleaseRun(tx, dependant, spec.TaskTemplate) || hasDeployRun(tx, job, dependant, spec.TaskTemplate);
    return isKept && !hasRunAhead(tx, job, dependant, spec.TaskTemplate) ? describeKeptCode(dependant.spec, spec) : [];
  });
  // The rollback of a later change says nothing about this release.
  const leavesRelease = !hasRunBefore(tx, service, service.spec.TaskTemplate);
  const own = added.filter(
    (one) =>
      leavesRelease &&
      one.Service === kept.Name &&
      !known.some((old) => old.Service === one.Service && hasChanged(old)),
  );
  const byName = new Map([...added, ...known, ...own].map((one) => [one.Service, one]));
  tx.update('service', { ...job, takenBack: { Run: getRunNumber(job), Kept: [...byName.values()] } });
}
