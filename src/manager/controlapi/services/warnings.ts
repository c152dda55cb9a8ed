/** The warnings that a write of a service gives to every client. */

import { warnOfSuspendingSpec } from '../../../access/suspension.ts';
import { socketWarnings } from '../../../model/api-socket.ts';
import { warnOfPrivateAliases } from '../../../model/networks/aliases.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { spreadLevels } from '../../../model/values/constraint.ts';
import { logWarnings } from '../../../model/values/log-options.ts';
import { fixedHostPortsOf } from '../../../model/values/ports.ts';
import { safeUpdateConfig } from '../../../model/volumes/data-folders.ts';
import { isDriverKnown, listOwnDrivers } from '../../../volumes/definitions.ts';
import type { Transaction } from '../../store/port.ts';
import { routeWarnings } from '../routes/checks.ts';
import { warnOfOddBlanks } from '../routes/exposure.ts';
import { listNewShortages } from './shortages.ts';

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
    ...warnOfPrivateAliases(tx.serviceByName(spec.Name)),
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
