/** The rollback of one service, by itself or as a step of its stack's rollback. */

import { defined } from '../../../lib/defined.ts';
import { ClusterError, invalid, isKind, toClusterError } from '../../../lib/errors.ts';
import { sameService } from '../../../model/equal.ts';
import { lookup } from '../../../model/lookup.ts';
import type { ControlRequest } from '../../../model/messages/control.ts';
import type { Service } from '../../../model/objects.ts';
import { findHistory, findPoint } from '../../../model/releases/deploys.ts';
import { currentRevision, modeBefore, revisionsOf, withPresentNetworks } from '../../../model/releases/revisions.ts';
import { describeOpenedRoutes } from '../../../model/releases/rollback.ts';
import {
  describeSkip,
  isPaused,
  isSameRelease,
  isScaled,
  manualRollbackMessage,
  rolledBack,
} from '../../../model/releases/update.ts';
import { listVersions, withVersions } from '../../../model/services/file-versions.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { isUnreleased } from '../../../model/services/next-spec.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { runsOnce } from '../../../releases/change.ts';
import { isMigration } from '../../../releases/migration.ts';
import { omitDueAddresses } from '../../../releases/rollback/hand-back.ts';
import type { StackRecord } from '../../../releases/rollback/later-files.ts';
import { findReturn } from '../../../releases/rollback/stack-return.ts';
import { describeFailed, describeLaterFiles, findWayBack, type WayBack } from '../../../releases/rollback/way-back.ts';
import { chooseRollbackOrder } from '../../../scheduler/index.ts';
import type { Store, Transaction } from '../../store/port.ts';
import { cancelJob, cancelMigrations } from '../../writes/cancellation.ts';
import { recorded } from '../../writes/records.ts';
import { keepRevision } from '../../writes/revisions.ts';
import { omitNext, writeAddresses, writeService } from '../../writes/service.ts';
import { checkVersion, type Handler } from '../context.ts';
import { warnOfExposures } from '../routes/exposure.ts';
import { listVolumeWarnings } from '../volumes/warnings.ts';
import { givenAuth } from './login.ts';
import { refuseNewRisks } from './new-risks.ts';
import { resolveReferences } from './references.ts';
import { updateWarnings } from './warnings.ts';

export const rollbackService: Handler<'service.rollback'> = async ({ store }, request) => {
  if (request.takeBack === true) {
    return store.transact((tx) => {
      const service = lookup(tx, 'service', request.id);
      checkVersion(service, request.version);
      if (service.next?.spec !== undefined) tx.update('service', omitNext(service));
      if (runsOnce(tx, service) || isMigration(tx, service)) cancelJob(tx, lookup(tx, 'service', service.id));
      return { warnings: [] };
    });
  }
  const { to = 0, deploy, toDeploy, withSecrets } = request;
  if (toDeploy !== undefined && findPoint(lookup(store.view, 'service', request.id), toDeploy) === undefined)
    return store.transact((tx) => handBack(tx, request, toDeploy));
  return rollBack(store, request, (tx, service) => {
    if (toDeploy !== undefined) return inDeploy(tx, service, toDeploy, withSecrets);
    return deploy === undefined ? { spec: revisionOf(tx, service, to), to } : beforeDeploy(tx, service, deploy);
  });
};

/** Each service has an entry of its own, so the allocator frees its old ports for later ones. */
export const returnServices: Handler<'service.returnAll'> = async (options, { ids, ...request }) => {
  const warnings: string[][] = [];
  try {
    for (const id of ids) {
      const { version } = lookup(options.store.view, 'service', id).meta;
      warnings.push((await rollbackService(options, { ...request, id, version })).warnings);
    }
  } catch (error) {
    // The caller asks again for the refused service alone, which it must not after a lost write.
    if (isKind(error, 'deadline')) throw error;
  }
  return { warnings };
};

export function rollBackToPrevious(
  store: Store,
  request: Parameters<typeof rollBack>[1],
): Promise<{ warnings: string[] }> {
  return rollBack(store, request, previousOf);
}

/**
 * Rolls a service back to the spec that `choose` returns. Of that spec only the references are
 * checked again, because their objects may be gone by now.
 */
function rollBack(
  store: Store,
  request: {
    readonly id: string;
    readonly version: number;
    readonly registryAuth?: string;
    readonly by?: string;
    readonly to?: number;
    readonly deploy?: number;
    readonly toDeploy?: number;
  },
  choose: (tx: Transaction, service: Service) => WayBack,
): Promise<{ warnings: string[] }> {
  const auth = givenAuth(request.registryAuth);
  const isOfStack = (request.deploy ?? request.toDeploy) !== undefined;
  return store.transact((tx) => {
    const asked = lookup(tx, 'service', request.id);
    checkVersion(asked, request.version);
    const dropped = isOfStack ? [] : dropWrite(tx, asked);
    if (dropped.length > 0 && endsWithDrop(tx, asked, request.to)) return { warnings: dropped };
    const service = lookup(tx, 'service', request.id);
    const way = choose(tx, service);
    const { spec: earlier, to, skip } = way;
    const spec = restored(tx, service, earlier, isOfStack);
    refuseNewRisks({ view: tx, id: service.id, spec, before: service }, 'return');
    const { order, warning } = chooseRollbackOrder(tx, service, spec, tx.now);
    keepRevision(tx, service, !isScaled(service.spec, spec));
    const rollback = {
      spec,
      message: manualRollbackMessage,
      startedAt: tx.now,
      by: 'user',
      ...defined({ to, order, skip }),
    } as const;
    const draft = recorded(
      rolledBack(isWaitOver(tx, service, to) ? omitNext(service) : service, rollback, tx.now),
      service,
      { by: request.by },
      tx.now,
    );
    writeService(tx, service, auth === undefined ? draft : { ...draft, registryAuth: auth });
    const own = [skip && `${spec.Name} ${describeSkip(skip)}`, warning].filter((text) => text !== undefined);
    // A stack's rollback needs no warning of the secrets and configs that stay: its plan names
    // them, also for services that it leaves alone.
    for (const text of [!isOfStack && describeLaterFiles(way), describeFailed(way)])
      if (text) own.push(`${spec.Name} ${text}`);
    if (!isOfStack)
      own.push(...describeOpenedRoutes([service.spec], [spec]), ...warnOfExposures(store.view, tx, service.id));
    return {
      warnings: [
        ...dropped,
        ...own,
        ...updateWarnings(tx, spec, service.spec, request.toDeploy !== undefined),
        ...listVolumeWarnings(tx, spec, service.spec),
      ],
    };
  });
}

/** Drops the write that waits beside the service or has failed, if there is one, and says so. */
function dropWrite(tx: Transaction, service: Service): string[] {
  if (service.next === undefined || isUnreleased(service)) return [];
  cancelMigrations(tx, service);
  tx.update('service', omitNext(service));
  return [`the update of ${service.spec.Name} was never made, and is discarded`];
}

/**
 * Whether the dropped write was the change to undo. It was not if the service's own update has
 * paused, or if more than scaling, restarts and rotations have changed the service since.
 */
function endsWithDrop(tx: Transaction, service: Service, to: number | undefined): boolean {
  if (to !== undefined) return to === (service.revision ?? 1);
  if (isPaused(service)) return service.previousSpec === undefined;
  const revisions = [...revisionsOf(tx, service.id), currentRevision(service)];
  const { spec } = revisions.findLast(({ since }) => since <= (service.next?.at ?? 0)) ?? revisions[0] ?? service;
  return isSameRelease(withVersions(spec, listVersions(service.spec.TaskTemplate)), service.spec);
}

/**
 * Whether the return to revision `to` ends what the service waits for. A service that may not start
 * before its migrations goes on waiting, unless it gets the spec of a deploy that has worked.
 */
function isWaitOver(tx: Transaction, service: Service, to: number | undefined): boolean {
  if (!isUnreleased(service)) return service.next?.spec !== undefined;
  const { deploys = [] } = findHistory([...tx.servicesBy('history', service.spec.Labels[stackLabel] ?? '')]) ?? {};
  const worked = deploys.filter(({ outcome }) => outcome?.state === 'worked');
  return to !== undefined && worked.some(({ number }) => findPoint(service, number)?.revision === to);
}

function restored(tx: Transaction, { id, spec }: Service, earlier: ServiceSpec, isStep: boolean): ServiceSpec {
  try {
    return resolveReferences(tx, withPresentNetworks(tx, id, earlier), id, isStep);
  } catch (error) {
    const { kind, message, details } = toClusterError(error);
    const advice = kind === 'not_found' ? 'create it again' : 'use an update instead';
    throw new ClusterError(kind, `service ${spec.Name} cannot return to that spec: ${message}: ${advice}`, {
      cause: error,
      details,
    });
  }
}

/** Reads the service's stack. Errors: `conflict`, unless it returns to that deploy. */
function readReturning(tx: Transaction, { spec: { Name, Labels } }: Service, number: number): StackRecord {
  const history = findHistory([...tx.servicesBy('history', Labels[stackLabel] ?? '')]);
  if (history?.returningTo !== number)
    throw new ClusterError('conflict', `the stack of ${Name} is not returning to deploy ${number}, or no longer`);
  return { view: tx, now: tx.now, history };
}

function inDeploy(tx: Transaction, service: Service, number: number, withSecrets = false): WayBack {
  const way = findReturn(readReturning(tx, service, number), service, number, withSecrets);
  if (way === undefined) throw new ClusterError('not_found', `deploy ${number} has no service ${service.spec.Name}`);
  return way;
}

/** Takes the others' addresses from a service that the deploy lacked. It starts no code. */
function handBack(
  tx: Transaction,
  { id, version, by }: ControlRequest<'service.rollback'>,
  number: number,
): { warnings: string[] } {
  const service = lookup(tx, 'service', id);
  checkVersion(service, version);
  const services = [...tx.servicesOfStack(service.spec.Labels[stackLabel] ?? '')];
  const spec = omitDueAddresses({ ...readReturning(tx, service, number), services }, service, number);
  if (!sameService(spec, service.spec)) writeAddresses(tx, service, spec, defined({ by }));
  return { warnings: [] };
}

function beforeDeploy(tx: Transaction, service: Service, number: number): WayBack {
  const { deployed, spec, revision = 1 } = service;
  if (deployed?.Number !== number || deployed.Before === undefined) {
    throw new ClusterError('failed_precondition', `deploy ${number} is not the last that changed service ${spec.Name}`);
  }
  const { Revision } = deployed.Before;
  const before = {
    ...(Revision === revision ? spec : revisionOf(tx, service, Revision)),
    Mode: modeBefore(deployed, spec.Mode),
  };
  return findWayBack(tx, service, { spec: before, number: Revision, isOfDeploy: true }, tx.now);
}

function previousOf(tx: Transaction, service: Service): WayBack {
  const { spec, previousSpec } = service;
  if (previousSpec === undefined) throw invalid(`service ${spec.Name} does not have a previous spec`);
  return findWayBack(tx, service, { spec: previousSpec }, tx.now);
}

/**
 * Returns the spec of an earlier revision with the current number of replicas: a rollback concerns
 * code, not load.
 */
function revisionOf(tx: Transaction, service: Service, number: number): ServiceSpec {
  const { Name, Mode } = service.spec;
  if (number === (service.revision ?? 1)) throw invalid(`service ${Name} is at revision ${number}`);
  const stored = revisionsOf(tx, service.id);
  const found = stored.find((revision) => revision.number === number);
  if (found !== undefined) return { ...found.spec, Mode };
  const numbers = stored.map((revision) => revision.number).join(', ');
  const rest = stored.length === 0 ? 'there is no earlier one' : `kept are ${numbers}`;
  throw new ClusterError('not_found', `service ${Name} has no revision ${number}: ${rest}`);
}
