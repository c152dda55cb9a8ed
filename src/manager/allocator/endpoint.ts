/** Allocates a service's virtual IPs and published ports, all or nothing. */
import { sameSpec } from '../../model/equal.ts';
import { dynamicPorts, hasIngressPorts, networksOf } from '../../model/networks/network.ts';
import type { Network, NetworkAddresses, Service, ServiceEndpoint } from '../../model/objects.ts';
import type { PortConfig, ServiceSpec } from '../../model/spec.ts';
import { portInUse, portKey, publishMode } from '../../model/values/ports.ts';
import type { AddressPool } from './address-pool.ts';
import type { PortPool } from './port-pool.ts';

export interface EndpointPools {
  readonly addresses: AddressPool;
  readonly ports: PortPool;
  network(id: string): Network | undefined;
  service(id: string): Service | undefined;
}

/** Why an allocation failed, and the network that blocks it, if any. */
export interface AllocationFailure {
  readonly err: string;
  readonly networkId?: string;
}

type LookUp = (id: string) => Network | undefined;

export function needsEndpoint({ spec }: Pick<Service, 'spec'>, network: LookUp): boolean {
  return hasIngressPorts(spec.EndpointSpec) || vipNetworks(spec, network).length > 0;
}

/**
 * Lists the networks on which a service has a virtual IP. Only overlay networks count: on macvlan
 * and ipvlan networks nothing would answer for a virtual IP.
 */
function vipNetworks(spec: ServiceSpec, network: LookUp): readonly string[] {
  if (spec.EndpointSpec?.Mode === 'dnsrr') return [];
  return networksOf(spec.TaskTemplate).filter((id) => (network(id)?.spec.Driver ?? 'overlay') === 'overlay');
}

/** Whether the service has exactly the endpoint that its spec asks for. */
export function isAllocated(service: Service, network: LookUp): boolean {
  if (!needsEndpoint(service, network)) return service.endpoint === undefined && service.endpointError === undefined;
  const { endpoint } = service;
  return (
    endpoint?.specVersion === service.specVersion &&
    service.endpointError === undefined &&
    fits(service, endpoint, network)
  );
}

/** Whether `endpoint` has the virtual IPs and ports that the spec asks for. */
export function fits({ spec }: Pick<Service, 'spec'>, endpoint: ServiceEndpoint, network: LookUp): boolean {
  const wanted = vipNetworks(spec, network);
  if (
    !sameSpec(
      wanted,
      endpoint.vips.map(({ networkId }) => networkId),
    )
  )
    return false;
  const ports = spec.EndpointSpec?.Ports ?? [];
  if (ports.length !== endpoint.ports.length) return false;
  return ports.every((port, at) => {
    const allocated = endpoint.ports[at];
    return (
      allocated !== undefined &&
      sameSpec({ ...port, PublishedPort: port.PublishedPort || allocated.PublishedPort }, allocated)
    );
  });
}

/**
 * Chooses the service's virtual IPs and published ports. Those of the current endpoint `old` are
 * reused if the spec still needs them.
 */
export function decideEndpoint(
  service: Service,
  old: ServiceEndpoint | undefined,
  pools: EndpointPools,
): ServiceEndpoint | AllocationFailure {
  const vips: NetworkAddresses[] = [];
  for (const networkId of vipNetworks(service.spec, pools.network)) {
    const vip = decideVip(service, networkId, { old, pools });
    if ('err' in vip) return vip;
    vips.push(vip);
  }
  const ports = decidePorts(service, old?.ports ?? [], pools);
  return 'err' in ports ? ports : { specVersion: service.specVersion, vips, ports };
}

function decideVip(
  service: Service,
  networkId: string,
  { old, pools }: { readonly old: ServiceEndpoint | undefined; readonly pools: EndpointPools },
): NetworkAddresses | AllocationFailure {
  const held = old?.vips.find((vip) => vip.networkId === networkId);
  if (held !== undefined) return held;
  const missing = networkFailure(networkId, pools);
  if (missing !== undefined) return missing;
  const vip = pools.addresses.next(networkId);
  if (vip !== undefined) return vip;
  const { Name } = service.spec;
  return { err: `no virtual IP for service ${Name}: ${pools.addresses.shortage(networkId)}`, networkId };
}

/** Says why the network gives no addresses. Undefined: it has a subnet to allocate from. */
export function networkFailure(
  networkId: string,
  { addresses, network: lookUp }: Pick<EndpointPools, 'addresses' | 'network'>,
): AllocationFailure | undefined {
  const network = lookUp(networkId);
  if (network === undefined) {
    return { err: `network ${networkId} does not exist any more: update the service, or remove it`, networkId };
  }
  if (addresses.has(networkId)) return undefined;
  const why = network.allocationError ?? 'it is being allocated';
  return { err: `network ${network.spec.Name} has no subnet: ${why}`, networkId };
}

function decidePorts(
  service: Service,
  old: readonly PortConfig[],
  { ports: pool, service: lookUp }: EndpointPools,
): readonly PortConfig[] | AllocationFailure {
  const wanted = service.spec.EndpointSpec?.Ports ?? [];
  const own = new Set(wanted.flatMap((port) => (port.PublishedPort ? [portKey(port, port.PublishedPort)] : [])));
  const allocated: PortConfig[] = [];
  for (const port of wanted) {
    const isChosen = publishMode(port) === 'host' || Boolean(port.PublishedPort);
    const published = isChosen ? (port.PublishedPort ?? 0) : (findHeldPort(port, old, own) ?? pool.choose(port, own));
    if (published === undefined) {
      return {
        err: `no free port among ${dynamicPorts.first}-${dynamicPorts.last}: choose the published port of ${port.TargetPort} yourself`,
      };
    }
    const claim = pool.conflict(service.id, port, published);
    if (claim !== undefined) {
      const name = lookUp(claim.serviceId)?.spec.Name ?? claim.serviceId;
      return { err: portInUse(published, { name, id: claim.serviceId, mode: publishMode(claim.port) }) };
    }
    own.add(portKey(port, published));
    allocated.push({ ...port, PublishedPort: published });
  }
  return allocated;
}

/**
 * Finds the automatic port that the service already has for this target. A service keeps an
 * automatic port as long as it publishes the same target.
 */
function findHeldPort(port: PortConfig, old: readonly PortConfig[], own: ReadonlySet<string>): number | undefined {
  const { first, last } = dynamicPorts;
  return old.find(({ PublishedPort: published = 0, ...other }) => {
    if (published < first || published > last || own.has(portKey(port, published))) return false;
    const same = other.TargetPort === port.TargetPort && (other.Protocol || 'tcp') === (port.Protocol || 'tcp');
    return same && publishMode(other) === 'ingress';
  })?.PublishedPort;
}
