import type { PortConfig, ServiceSpec } from '../spec.ts';
import { collide, portInUse, portKey, publishMode } from '../values/ports.ts';
import type { ClusterView } from '../view.ts';

/** Names a published port of `spec` that a service other than `serviceId` has. */
export function portConflict(view: ClusterView, spec: ServiceSpec, serviceId?: string): string | undefined {
  const wanted = published(spec.EndpointSpec?.Ports);
  if (wanted.length === 0) return undefined;
  const byKey = grouped(wanted);
  for (const service of view.list('service')) {
    if (service.id === serviceId) continue;
    const theirs = [...published(service.spec.EndpointSpec?.Ports), ...published(service.endpoint?.ports)];
    for (const other of theirs) {
      const port = byKey.get(keyOf(other))?.find((one) => collide(one, other));
      if (port === undefined) continue;
      const owner = { name: service.spec.Name, id: service.id, mode: publishMode(other) };
      return portInUse(port.PublishedPort ?? 0, owner);
    }
  }
  return undefined;
}

function published(ports: readonly PortConfig[] | undefined): readonly PortConfig[] {
  return (ports ?? []).filter((port) => Boolean(port.PublishedPort));
}

function keyOf(port: PortConfig): string {
  return portKey(port, port.PublishedPort ?? 0);
}

function grouped(ports: readonly PortConfig[]): ReadonlyMap<string, readonly PortConfig[]> {
  const groups = new Map<string, PortConfig[]>();
  for (const port of ports) groups.set(keyOf(port), [...(groups.get(keyOf(port)) ?? []), port]);
  return groups;
}
