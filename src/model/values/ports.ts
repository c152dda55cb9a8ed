/**
 * Published ports. From a stack file to the kernel:
 * 1. `stack/convert-service.ts` writes them into the service's `EndpointSpec`.
 * 2. `manager/allocator/endpoint.ts` chooses missing numbers: the service's `endpoint.ports`.
 * 3. `manager/dispatcher/network` sends each one in ingress mode to all nodes, as an `IngressPort`.
 * 4. A port in host mode is a `HostPort`. It comes with the task, to the task's node alone.
 * 5. `worker/network/host` reserves the port with a socket and forwards it with nftables.
 */
import { defined } from '../../lib/defined.ts';
import type { PortConfig, ServiceSpec } from '../spec.ts';

export type PublishMode = 'ingress' | 'host';

export function publishMode({ PublishMode: mode }: PortConfig): PublishMode {
  return mode === 'host' ? 'host' : 'ingress';
}

/** Returns the key of a published port, such as `tcp/8080`. */
export function portKey({ Protocol }: PortConfig, published: number): string {
  return `${Protocol || 'tcp'}/${published}`;
}

/**
 * The host address that a port is published on. Undefined: all addresses, which some clients spell
 * out.
 */
export function hostIpOf(ip: string | undefined): string | undefined {
  return ip === undefined || ip === '' || ip === '0.0.0.0' || ip === '::' ? undefined : ip;
}

/**
 * True when two services cannot publish both ports: the addresses overlap, and at least one is an
 * ingress port.
 */
export function collide(one: PortConfig, other: PortConfig): boolean {
  const [here, there] = [hostIpOf(one.HostIP), hostIpOf(other.HostIP)];
  if (here !== undefined && there !== undefined && here !== there) return false;
  return publishMode(one) === 'ingress' || publishMode(other) === 'ingress';
}

/** Finds the first of a service's ports whose number an earlier one has on the same address. */
export function findDuplicatePort(ports: readonly PortConfig[]): PortConfig | undefined {
  const taken = new Set<string>();
  for (const port of ports) {
    const key = portKey(port, port.PublishedPort ?? 0);
    const hostIp = hostIpOf(port.HostIP);
    const keyOnAddress = `${key}/${hostIp ?? ''}`;
    const isTaken = hostIp === undefined ? taken.has(key) : taken.has(`${key}/`) || taken.has(keyOnAddress);
    if (port.PublishedPort && isTaken) return port;
    taken.add(key).add(keyOnAddress);
  }
  return undefined;
}

/** Returns Docker's error message for a port that another service has. */
export function portInUse(
  published: number,
  { name, id, mode }: { readonly name: string; readonly id: string; readonly mode: PublishMode },
): string {
  const how = mode === 'ingress' ? 'as an ingress port' : 'as a host-published port';
  return `port '${published}' is already in use by service '${name}' (${id}) ${how}`;
}

/** A port that every node serves for the whole service. */
export interface IngressPort {
  readonly protocol: 'tcp' | 'udp';
  readonly published: number;
  readonly target: number;
  readonly source: 'preserve' | 'masquerade' | 'local';
  /** Published on this address of the host only. Absent: on all. */
  readonly hostIp?: string;
}

/** A port that only the task's node serves. */
export interface HostPort {
  /** 0: the node chooses a free one. */
  readonly port: number;
  readonly protocol: string;
  readonly target: number;
  /** Published on this address of the host only. Absent: on all. */
  readonly hostIp?: string;
}

/** The ports that a task uses on its node. */
export function hostPortsOf(endpoint: ServiceSpec['EndpointSpec']): readonly HostPort[] {
  return (endpoint?.Ports ?? [])
    .filter((port) => publishMode(port) === 'host')
    .map((port) => {
      const hostIp = hostIpOf(port.HostIP);
      return {
        port: port.PublishedPort ?? 0,
        protocol: port.Protocol || 'tcp',
        target: port.TargetPort,
        ...defined({ hostIp }),
      };
    });
}

/** Lists the host-mode ports that have a fixed number. */
export function fixedHostPortsOf(endpoint: ServiceSpec['EndpointSpec']): readonly HostPort[] {
  return hostPortsOf(endpoint).filter(({ port }) => port > 0);
}
