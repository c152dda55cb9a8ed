/** Chooses the registry credentials that a write of a service stores. */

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
 * Returns the header if it has registry credentials, and otherwise undefined. Errors: `invalid`.
 */
export function givenAuth(header = ''): string | undefined {
  return parseRegistryAuth(header) === undefined ? undefined : header;
}

export function keptAuth(
  service: Service,
  spec: ServiceSpec,
  from: RegistryAuthUpdate['registryAuthFrom'],
): string | undefined {
  const { previousSpec, previousRegistryAuth } = service;
  // The credentials come from the previous spec only if the request asks for that, and the service
  // has one.
  const holder =
    from !== 'previous-spec' || previousSpec === undefined
      ? service
      : { spec: previousSpec, ...defined({ registryAuth: previousRegistryAuth }) };
  return registryAuthFor(holder, spec.TaskTemplate.ContainerSpec.Image);
}
