/** The published ports that were open, and whose changed target has yet to open. Pure. */

import type { PortConfig, ServiceSpec } from '../spec.ts';
import type { ChangedTarget, Service } from './service.ts';

/** The most changed ports of one write that the nodes examine. A range has too many to try. */
export const changedPortsMax = 16;

/** Lists the TCP ports that the spec publishes under a number of its own. */
export function listNumberedPorts({ EndpointSpec }: ServiceSpec): readonly PortConfig[] {
  return (EndpointSpec?.Ports ?? []).filter(
    ({ Protocol, PublishedPort }) => PublishedPort && (Protocol || 'tcp') === 'tcp',
  );
}

/** Finds the port of the spec that the record is about. */
export function findChangedPort(spec: ServiceSpec, { published, target }: ChangedTarget): PortConfig | undefined {
  return listNumberedPorts(spec).find((port) => port.PublishedPort === published && port.TargetPort === target);
}

/** Lists the records that hold now. The others are of a spec that waits, or was rolled back. */
export function listChangedTargets({ spec, changedTargets = [] }: Service): readonly ChangedTarget[] {
  return changedTargets.filter((record) => findChangedPort(spec, record) !== undefined);
}

/** Returns the service with these records in place of its own. */
export function withChangedTargets(
  { changedTargets: _, ...service }: Service,
  records: readonly ChangedTarget[],
): Service {
  return records.length === 0 ? service : { ...service, changedTargets: records };
}
