/** The rollback of one service, by itself or as a step of its stack's rollback. */

import { defined, nonEmpty } from '../../../lib/defined.ts';
import { ClusterError, invalid, toClusterError } from '../../../lib/errors.ts';
import { newId } from '../../../lib/ids.ts';
import { socketWarnings } from '../../../model/api-socket.ts';
import { lookup } from '../../../model/lookup.ts';
import type { RegistryAuthUpdate } from '../../../model/messages/service-write.ts';
import { warnOfIdleAliases } from '../../../model/networks/aliases.ts';
import type { Service } from '../../../model/objects.ts';
import type { StackHistory } from '../../../model/releases/deploy-record.ts';
import { findHistory } from '../../../model/releases/deploys.ts';
import { imageIn } from '../../../model/releases/image-pin.ts';
import { modeBefore, revisionsOf, withPresentNetworks } from '../../../model/releases/revisions.ts';
import { describeSkip, isScaled, manualRollbackMessage, rolledBack } from '../../../model/releases/update.ts';
import { checkNewValues } from '../../../model/rules/new-values.ts';
import { serviceRules } from '../../../model/rules/service.ts';
import { keepingReplicas, whatDecides } from '../../../model/schedules/autoscale.ts';
import { checkSchedule } from '../../../model/schedules/schedule.ts';
import { jobStatusAfter } from '../../../model/services/job.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { parseRegistryAuth, registryAuthFor } from '../../../model/services/registry-auth.ts';
import type { NextSpec } from '../../../model/services/service.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import type { ServiceMode, ServiceSpec } from '../../../model/spec.ts';
import { spreadLevels } from '../../../model/values/constraint.ts';
import { logWarnings } from '../../../model/values/log-options.ts';
import { fixedHostPortsOf } from '../../../model/values/ports.ts';
import { safeUpdateConfig } from '../../../model/volumes/data-folders.ts';
import { addStableHostname } from '../../../model/volumes/hostname-risk.ts';
import { chooseRollbackOrder } from '../../../scheduler/index.ts';
import { warnOfSuspendingSpec } from '../../../tasks/access/suspension.ts';
import { runsOnce } from '../../../tasks/releases/change.ts';
import { isRun } from '../../../tasks/releases/dependencies.ts';
import { revisedAt, sameCode } from '../../../tasks/releases/migration.ts';
import { listOpenChanges } from '../../../tasks/releases/next.ts';
import { findReturn } from '../../../tasks/releases/stack-return.ts';
import { describeFailed, describeKept, findWayBack, type WayBack } from '../../../tasks/releases/way-back.ts';
import { isDriverKnown, listOwnDrivers } from '../../../tasks/volumes/volumes.ts';
import { findFirstHome } from '../../../volumes/first-home.ts';
import { listInheritedVolumes } from '../../../volumes/kept.ts';
import { withFormerHostname } from '../../../volumes/removed.ts';
import type { ServiceWrite } from '../../../volumes/service-write.ts';
import type { Store, Transaction } from '../../store/port.ts';
import { cancelJob, cancelMigrations } from '../../writes/cancellation.ts';
import { recordRemoval, recordStep } from '../../writes/deploys.ts';
import { awaitLastWrites, listLastWriters } from '../../writes/kept-volumes.ts';
import { quarantineAddresses } from '../../writes/quarantine.ts';
import { recordCommit, recorded } from '../../writes/records.ts';
import { rememberService } from '../../writes/removed.ts';
import { dropRevisions, keepRevision } from '../../writes/revisions.ts';
import { omitNext, writeService, writeSpec } from '../../writes/service.ts';
import { writeInBatches } from '../batches.ts';
import { checkVersion, type Handler } from '../context.ts';
import { inventName, nameTaken } from '../names.ts';
import { routeWarnings } from '../routes/checks.ts';
import { warnOfExposures, warnOfOddBlanks } from '../routes/exposure.ts';
import { withRenameAdvice } from '../routes/renamed-stack.ts';
import { listVolumeWarnings } from '../volumes/warnings.ts';
import { Inquiry } from './inquiry.ts';
import { refuseLosses, succeedRemoved } from './left-data.ts';
import { givenAuth, keptAuth } from './login.ts';
import { refuseNewRisks, type WriteKind } from './new-risks.ts';
import { resolveReferences } from './references.ts';
import { listNewShortages } from './shortages.ts';
import { checkSize } from './size.ts';
import { updateWarnings } from './warnings.ts';

export const rollbackService: Handler<'service.rollback'> = async ({ store }, request) => {
  if (request.takeBack === true) {
    return store.transact((tx) => {
      const job = lookup(tx, 'service', request.id);
      checkVersion(job, request.version);
      cancelJob(tx, job);
      return { warnings: [] };
    });
  }
  const { to = 0, deploy, toDeploy, withSecrets } = request;
  return rollBack(store, request, (tx, service) => {
    if (toDeploy !== undefined) return inDeploy(tx, service, toDeploy, withSecrets);
    return deploy === undefined ? { spec: revisionOf(tx, service, to), to } : beforeDeploy(tx, service, deploy);
  });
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
    readonly deploy?: number;
    readonly toDeploy?: number;
  },
  choose: (tx: Transaction, service: Service) => WayBack,
): Promise<{ warnings: string[] }> {
  const auth = givenAuth(request.registryAuth);
  const isOfStack = (request.deploy ?? request.toDeploy) !== undefined;
  return store.transact((tx) => {
    const service = lookup(tx, 'service', request.id);
    checkVersion(service, request.version);
    if (!isOfStack && service.next?.spec !== undefined) {
      cancelMigrations(tx, service);
      tx.update('service', omitNext(service));
      if (service.next.at >= revisedAt(service)) return { warnings: [] };
    }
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
      rolledBack(service.next?.spec ? omitNext(service) : service, rollback, tx.now),
      service,
      { by: request.by },
      tx.now,
    );
    writeService(tx, service, auth === undefined ? draft : { ...draft, registryAuth: auth });
    const own = [skip && `${spec.Name} ${describeSkip(skip)}`, warning].filter((text) => text !== undefined);
    // A stack's rollback needs no warning of kept files: its plan names them, also for services
    // that it leaves alone.
    for (const text of [!isOfStack && describeKept(way), describeFailed(way)])
      if (text) own.push(`${spec.Name} ${text}`);
    if (!isOfStack) own.push(...warnOfExposures(store.view, tx, service.id));
    return {
      warnings: [
        ...own,
        ...updateWarnings(tx, spec, service.spec, request.toDeploy !== undefined),
        ...listVolumeWarnings(tx, spec, service.spec),
      ],
    };
  });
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

function inDeploy(tx: Transaction, service: Service, number: number, withSecrets = false): WayBack {
  const { Name, Labels } = service.spec;
  const history = findHistory([...tx.servicesBy('history', Labels[stackLabel] ?? '')]);
  if (history?.returningTo !== number)
    throw new ClusterError('conflict', `the stack of ${Name} is not returning to deploy ${number}, or no longer`);
  const way = findReturn({ view: tx, now: tx.now, history }, service, number, withSecrets);
  if (way === undefined) throw new ClusterError('not_found', `deploy ${number} has no service ${Name}`);
  return way;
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
  const kept = revisionsOf(tx, service.id);
  const found = kept.find((revision) => revision.number === number);
  if (found !== undefined) return { ...found.spec, Mode };
  const numbers = kept.map((revision) => revision.number).join(', ');
  const rest = kept.length === 0 ? 'there is no earlier one' : `kept are ${numbers}`;
  throw new ClusterError('not_found', `service ${Name} has no revision ${number}: ${rest}`);
}
