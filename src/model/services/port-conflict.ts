import type { PortConfig, ServiceSpec } from '../spec.ts';
import { collide, portInUse, portKey, publishMode } from '../values/ports.ts';
import type { ClusterView } from '../view.ts';
import type { Service } from './service.ts';

/** Names a published port of `spec` that a service other than `serviceId` has. */
export function portConflict(view: ClusterView, spec: ServiceSpec, serviceId?: string): string | undefined {
  const wanted = published(spec.EndpointSpec?.Ports);
  if (wanted.length === 0) return undefined;
  const byKey = grouped(wanted);
  for (const service of new Set([...byKey.keys()].flatMap((key) => [...view.servicesBy('port', key)]))) {
    if (service.id === serviceId) continue;
    for (const other of listPublishedPorts(service)) {
      const port = byKey.get(toPublishedKey(other))?.find((one) => collide(one, other));
      if (port === undefined) continue;
      const owner = { name: service.spec.Name, id: service.id, mode: publishMode(other) };
      return portInUse(port.PublishedPort ?? 0, owner);
    }
  }
  return undefined;
}

/** Lists the ports that the service asks for by number, and those that it has got. */
export function listPublishedPorts({ spec, endpoint }: Service): readonly PortConfig[] {
  return [...published(spec.EndpointSpec?.Ports), ...published(endpoint?.ports)];
}

function published(ports: readonly PortConfig[] | undefined): readonly PortConfig[] {
  return (ports ?? []).filter((port) => Boolean(port.PublishedPort));
}

export function toPublishedKey(port: PortConfig): string {
  return portKey(port, port.PublishedPort ?? 0);
}

function grouped(ports: readonly PortConfig[]): ReadonlyMap<string, readonly PortConfig[]> {
  const groups = new Map<string, PortConfig[]>();
  for (const port of ports) groups.set(toPublishedKey(port), [...(groups.get(toPublishedKey(port)) ?? []), port]);
  return groups;
}
