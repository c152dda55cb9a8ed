/** The warnings that a write of a service gives to every client. */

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
import { refuseNewRisks, type WriteKind } from './new-risks.ts';
import { resolveReferences } from './references.ts';
import { listNewShortages } from './shortages.ts';
import { checkSize } from './size.ts';

/**
 * Lists the warnings about settings that have no effect, or not the expected one. A step of a
 * stack's deploy or rollback gets none of shortages, which its plan has named.
 */
export function updateWarnings(
  tx: Transaction,
  spec: ServiceSpec,
  before: ServiceSpec | undefined,
  isStep = false,
): string[] {
  const { TaskTemplate, Mode } = spec;
  const [probe = ''] = TaskTemplate.ContainerSpec.Healthcheck?.Test ?? [];
  const volumes = [...new Set(listOwnDrivers(TaskTemplate))].filter((driver) => !isDriverKnown(tx, driver));
  const told = before === undefined ? [] : warnOfSettings(before);
  return [
    ...warnOfSettings(spec).filter((text) => !told.includes(text)),
    ...(isStopped(tx.serviceByName(spec.Name) ?? {})
      ? [`service ${spec.Name} stays stopped until "tscluster service start ${spec.Name}"`]
      : []),
    ...warnOfSuspendingSpec(tx, spec, tx.now),
    ...warnOfIdleAliases(tx.serviceByName(spec.Name)),
    ...(isStep ? [] : listNewShortages(tx, spec, before)),
    ...routeWarnings(tx, spec),
    ...warnOfOddBlanks(spec),
    ...socketWarnings(TaskTemplate.ContainerSpec.Mounts, (Mode.Global ?? Mode.GlobalJob) !== undefined),
    ...volumes.map((driver) => `no node has the volume driver "${driver}": the tasks stay pending`),
    ...(['', 'NONE', 'CMD', 'CMD-SHELL'].includes(probe)
      ? []
      : [`health is not checked: a test begins with CMD or CMD-SHELL, not with "${probe}"`]),
  ];
}

/** Warns of what a spec asks for, which only the change that brings it has to say. */
function warnOfSettings(spec: ServiceSpec): readonly string[] {
  const { UpdateConfig, EndpointSpec, TaskTemplate, Mode } = spec;
  const { Placement: placement } = TaskTemplate;
  const isIdle = spreadLevels(placement).length < (placement?.Preferences ?? []).length;
  const isBlocked =
    safeUpdateConfig(spec, UpdateConfig).order === 'start-first' && fixedHostPortsOf(EndpointSpec).length > 0;
  return [
    ...(isBlocked
      ? [
          Mode.Global === undefined
            ? 'update order start-first with host-mode ports: a new task can only start on a node that has none yet'
            : 'update order start-first with host-mode ports: no new task of a global service can start beside the old one, use stop-first',
        ]
      : []),
    ...(isIdle
      ? [
          'placement preferences: tasks are spread over nodes anyway, and else over node.labels.KEY or engine.labels.KEY only',
        ]
      : []),
    ...logWarnings(TaskTemplate.LogDriver),
  ];
}
