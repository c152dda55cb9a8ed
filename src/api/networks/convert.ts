/** Networks as Docker shows them: the spec, completed with the allocated addresses. */
import { defined } from '../../lib/defined.ts';
import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import { ingressVni } from '../../model/networks/network.ts';
import type { Cluster, Network, NetworkSubnet } from '../../model/objects.ts';
import type { IpamConfig, NetworkSpec } from '../../model/spec.ts';
import { formatBlock, parseBlock } from '../../model/values/ip.ts';
import { vxlanIdOption } from '../../model/values/network-options.ts';
import { head, time } from '../common.ts';

export function convertNetwork(network: Network) {
  const { spec } = network;
  return {
    Name: spec.Name,
    Id: network.id,
    Created: time(network.meta.createdAt),
    Scope: 'swarm',
    Driver: spec.Driver,
    EnableIPv4: true,
    EnableIPv6: spec.EnableIPv6 ?? false,
    IPAM: { Driver: ipamDriver(spec), Options: spec.IPAM?.Options ?? null, Config: ipamConfigs(network) },
    Internal: spec.Internal ?? false,
    Attachable: spec.Attachable ?? false,
    Ingress: false,
    ConfigFrom: { Network: '' },
    ConfigOnly: false,
    Containers: null,
    Options: optionsOf(network),
    Labels: spec.Labels,
    ...(network.allocationError === undefined ? {} : { TsCluster: { AllocationError: network.allocationError } }),
  };
}

export type NetworkDocument = ReturnType<typeof convertNetwork>;

/**
 * Converts a network for a task's attachments, which use SwarmKit's format rather than the
 * engine's.
 */
export function convertAttachedNetwork(network: Network) {
  const { spec } = network;
  const { Name, Labels, Driver, EnableIPv6, Internal, Attachable, IPAM } = spec;
  return {
    ...head(network),
    Spec: {
      Name,
      Labels,
      DriverConfiguration: { Name: Driver, ...defined({ Options: spec.Options }) },
      ...(EnableIPv6 === true ? { IPv6Enabled: true } : {}),
      ...(Internal === true ? { Internal: true } : {}),
      ...(Attachable === true ? { Attachable: true } : {}),
      IPAMOptions: {
        Driver: { Name: ipamDriver(spec) },
        ...defined({ Configs: IPAM?.Config?.map(attachedConfig) }),
      },
      Scope: 'swarm',
    },
    DriverState: { Name: Driver, Options: optionsOf(network) },
    IPAMOptions: { Driver: { Name: ipamDriver(spec) }, Configs: ipamConfigs(network).map(attachedConfig) },
  };
}

/** Converts an IPAM config to SwarmKit's format, in which `IPRange` is named `Range`. */
function attachedConfig({ Subnet, IPRange, Gateway }: IpamConfig) {
  return {
    ...defined({ Subnet, Range: IPRange, Gateway }),
  };
}

function ipamDriver({ IPAM }: NetworkSpec): string {
  return IPAM?.Driver || 'default';
}

/**
 * Lists the allocated subnets. The subnets that the spec names keep their spelling, because clients
 * compare texts and would recreate the network.
 */
function ipamConfigs({ spec, allocation }: Network): readonly IpamConfig[] {
  const asked = spec.IPAM?.Config ?? [];
  return allocation === undefined ? asked : allocation.subnets.map((given) => ipamConfig(given, asked));
}

function ipamConfig({ subnet, gateway, range }: NetworkSubnet, asked: readonly IpamConfig[]): IpamConfig {
  const own = asked.find((config) => canonical(config.Subnet) === canonical(subnet));
  const IPRange = own?.IPRange || range;
  return {
    Subnet: own?.Subnet ?? subnet,
    ...defined({ IPRange }),
    Gateway: own?.Gateway || gateway,
    ...defined({ AuxiliaryAddresses: own?.AuxiliaryAddresses }),
  };
}

function canonical(subnet = ''): string {
  const block = parseBlock(subnet);
  return block === undefined ? subnet : formatBlock(block);
}

function optionsOf({ spec, allocation }: Network): Readonly<Record<string, string>> {
  const vni = allocation?.vni ?? 0;
  return { ...(vni === 0 ? {} : { [vxlanIdOption]: String(vni) }), ...spec.Options };
}

/** The name of the ingress network, which is also its id. */
export const ingressNetwork = 'ingress';
const predefinedNames = ['bridge', 'host', 'none'];

export function isPredefined(network: NetworkDocument): boolean {
  return predefinedNames.includes(network.Id) || network.Ingress;
}

/**
 * Builds the document of the ingress network, which carries published ports. The ingress network is
 * no object of the store, and no other network can take its name.
 */
export function convertIngress(cluster: Cluster): NetworkDocument {
  const IPAM = { Config: [{ Subnet: clusterNetworkOf(cluster).ingressPool }] };
  const Options = { [vxlanIdOption]: String(ingressVni) };
  const spec = { Name: ingressNetwork, Labels: {}, Driver: 'overlay', IPAM, Options };
  return { ...convertNetwork({ id: ingressNetwork, meta: cluster.meta, spec }), Ingress: true };
}

/**
 * Lists the networks that every node has. With swarm scope they are names that services can be
 * attached to.
 */
export function predefinedNetworks(scope: 'local' | 'swarm'): readonly NetworkDocument[] {
  return predefinedNames.map((name) => ({
    Name: name,
    Id: name,
    Created: time(0),
    Scope: scope,
    Driver: name === 'none' ? 'null' : name,
    EnableIPv4: true,
    EnableIPv6: false,
    IPAM: { Driver: 'default', Options: null, Config: [] },
    Internal: false,
    Attachable: false,
    Ingress: false,
    ConfigFrom: { Network: '' },
    ConfigOnly: false,
    Containers: null,
    Options: {},
    Labels: scope === 'swarm' ? { 'com.docker.swarm.predefined': 'true' } : {},
  }));
}
