/** Gives a held service the revision that runs, as if the held specs had never been written. */

import { defined, nonEmpty } from '../../../lib/defined.ts';
import { sameCode, sameEndpoint } from '../../../model/equal.ts';
import { lookup } from '../../../model/lookup.ts';
import type { Revision, Service, Task } from '../../../model/objects.ts';
import { findPoint } from '../../../model/releases/deploys.ts';
import { revisionsOf, withPresentNetworks } from '../../../model/releases/revisions.ts';
import { findSourceRevision } from '../../../model/releases/rollback.ts';
import { hasSchedule } from '../../../model/services/job.ts';
import { ownLabels, stackLabel } from '../../../model/services/labels.ts';
import { registryAuthFor } from '../../../model/services/registry-auth.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import type { ServiceMode, ServiceSpec } from '../../../model/spec.ts';
import { hasBegun, listOutdatedTasks, listTasks } from '../../../releases/change.ts';
import { hasDependencies } from '../../../releases/dependencies.ts';
import { hasRunBefore } from '../../../releases/migration.ts';
import { isJob } from '../../../tasks/slot.ts';
import { isOnNode, isWanted } from '../../../tasks/task.ts';
import type { Transaction } from '../../store/port.ts';
import { cancelJob } from '../../writes/cancellation.ts';
import { findStackHistory } from './records.ts';

/** Makes `runs` the service's present revision, and drops the later ones with their tasks. */
export function rewindService(tx: Transaction, service: Service, runs: Revision): void {
  const { id } = service;
  const isHeld = (task: Task): boolean =>
    isWanted(task) && !isOnNode(task) && (isJob(service) || !sameCode(task.spec, runs.spec.TaskTemplate));
  for (const task of listTasks(tx, service).filter(isHeld)) tx.remove('task', task.id);
  const earlier = { ...withPresentNetworks(tx, id, runs.spec), Mode: chooseMode(tx, service, runs) };
  const spec = keepEntrances(earlier, service.spec);
  // Other routes or ports are a revision of their own, so that a rollback takes them back.
  const number = spec === earlier ? runs.number : runs.number + 1;
  for (const one of revisionsOf(tx, id)) if (one.number >= number) tx.remove('revision', one.id);
  tx.update('service', {
    ...renumber(service, number),
    ...describeSpecs(tx, service, spec, runs),
    ...(runs.by !== undefined && { author: defined({ revision: number, name: runs.by, commit: runs.deployedFrom }) }),
    ...(runs.trial && { trial: { ...runs.trial, specVersion: service.specVersion + 1 } }),
    ...defined({ scaling: runs.scaling }),
    specVersion: service.specVersion + 1,
    revision: number,
    revisedAt: runs.since,
  });
  keepStill(tx, lookup(tx, 'service', id), runs);
}

/** Returns the size that runs. A slot that came with the held code has never had another task. */
function chooseMode(tx: Transaction, service: Service, { spec }: Revision): ServiceMode {
  const [asked, before] = [service.spec, spec].map(({ Mode }) => Mode.Replicated?.Replicas);
  if (asked === undefined || before === undefined) return spec.Mode;
  const isInUse = (task: Task): boolean => isWanted(task) || (isStopped(service) && hasBegun(task));
  const slots = new Set(listTasks(tx, service).flatMap((task) => (isInUse(task) ? task.slot : [])));
  return { Replicated: { Replicas: Math.min(asked, Math.max(before, slots.size)) } };
}

/**
 * Returns `spec` with the routes, the ports and the stack of the held spec. Those were in force at
 * once, and an upgrade must neither open an address again nor take one from another service.
 */
function keepEntrances(spec: ServiceSpec, held: ServiceSpec): ServiceSpec {
  const names: readonly string[] = [ownLabels.routes.name, stackLabel];
  const isSame = names.every((name) => spec.Labels[name] === held.Labels[name]);
  if (isSame && sameEndpoint(spec.EndpointSpec, held.EndpointSpec)) return spec;
  const { EndpointSpec: _, ...rest } = spec;
  const Labels = Object.fromEntries([
    ...Object.entries(spec.Labels).filter(([name]) => !names.includes(name)),
    ...Object.entries(held.Labels).filter(([name]) => names.includes(name)),
  ]);
  return { ...rest, Labels, ...defined({ EndpointSpec: held.EndpointSpec }) };
}

/** Returns the service without what only its held revisions have recorded. */
function renumber(service: Service, number: number): Service {
  const { author: _, scaling: __, trial: ___, updateStatus: ____, updateProgress: _____, ...stored } = service;
  const { previousSpec, previousRegistryAuth, registryAuth, rollbackRevision, builds, ...rest } = stored;
  const cap = (revision: number): number => Math.min(revision, number);
  return {
    ...rest,
    ...nonEmpty({ builds: builds?.filter(({ revision }) => revision <= number) ?? [] }),
    ...defined({
      // A held rotation still says that the old password must not come back with a rollback.
      rotations: rest.rotations?.map((one) => ({ ...one, revision: Math.min(one.revision, number + 1) })),
      deployed: rest.deployed && {
        ...rest.deployed,
        After: { ...rest.deployed.After, Revision: cap(rest.deployed.After.Revision) },
      },
      deployPoints: rest.deployPoints?.map((one) => ({ ...one, revision: cap(one.revision) })),
      keptVolumes: rest.keptVolumes?.map((one) => ({
        ...one,
        ...defined({ unusedSince: one.unusedSince && cap(one.unusedSince) }),
      })),
    }),
  };
}

/** Returns the spec, the one that a rollback would return to, and their registry logins. */
function describeSpecs(tx: Transaction, service: Service, spec: ServiceSpec, runs: Revision): Partial<Service> {
  const revisions = revisionsOf(tx, service.id);
  const last = revisions.at(-1);
  // What a rollback has left is nothing to return to.
  const previous = last !== runs && runs.isRollback ? undefined : last;
  const findLogin = (one: ServiceSpec): string | undefined =>
    registryAuthFor(service, one.TaskTemplate.ContainerSpec.Image);
  return defined({
    spec,
    registryAuth: findLogin(spec),
    previousSpec: previous && { ...previous.spec, Mode: spec.Mode },
    previousRegistryAuth: previous && findLogin(previous.spec),
    rollbackRevision: [...revisions, runs].findLast(({ isRollback }) => isRollback)?.number,
  });
}

/**
 * Keeps the earlier spec from starting anything by itself. A job's earlier run has lost its tasks
 * to the held one, and would be repeated. An update that the held code had overtaken would go on.
 */
function keepStill(tx: Transaction, service: Service, runs: Revision): void {
  if (isJob(service)) return hasSchedule(service.spec.Labels) ? undefined : cancelJob(tx, service);
  if (isStopped(service) || (runs.outcome !== 'paused' && listOutdatedTasks(tx, service).length === 0)) return;
  const state = runs.isRollback ? 'rollback_paused' : 'paused';
  const message = 'update paused: a later one had to wait';
  tx.update('service', { ...service, updateStatus: { state, message, startedAt: runs.since, pausedAt: runs.since } });
}

/**
 * Drops the earlier revisions that were held until a rollback or another deploy replaced them, and
 * whose deploy lacks a run. A return to one would start code without its migration, since no
 * rollback waits any more.
 */
export function dropUnmigrated(tx: Transaction, { id }: Service): void {
  const service = lookup(tx, 'service', id);
  const { deploys = [] } = findStackHistory(tx, service.spec) ?? {};
  const lacking = deploys.flatMap(({ number, outcome }) =>
    outcome?.lacksRun ? (findPoint(service, number) ?? []) : [],
  );
  const revisions = revisionsOf(tx, id);
  const isUnmigrated = ({ number, spec, trial, outcome }: Revision): boolean =>
    lacking.some(({ revision }) => revision === number) &&
    hasDependencies(spec.Labels) &&
    trial !== undefined &&
    trial.mayHaveWritten !== true &&
    outcome !== 'paused' &&
    !hasRunBefore(tx, service, spec.TaskTemplate);
  const findRunning = (number: number | undefined): Revision | undefined =>
    revisions.some((one) => one.number === number && isUnmigrated(one))
      ? revisions.findLast((one) => one.number < (number ?? 0) && !isUnmigrated(one))
      : undefined;
  const dropped = revisions.filter(({ number }) => findRunning(number) !== undefined);
  if (dropped.length === 0) return;
  for (const one of dropped) tx.remove('revision', one.id);
  const previous = findRunning(findSourceRevision(revisions, service.spec, service.previousSpec));
  const deployPoints = service.deployPoints?.map((point) => {
    const running = findRunning(point.revision);
    return running === undefined ? point : { ...point, revision: running.number, isWaiting: true as const };
  });
  const previousSpec = previous && { ...previous.spec, Mode: service.spec.Mode };
  tx.update('service', { ...service, ...defined({ deployPoints, previousSpec }) });
}
