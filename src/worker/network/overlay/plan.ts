/**
 * What an overlay network should be on this node: a namespace with a bridge, a VXLAN device, and a
 * link for each container. Pure.
 */

import {
  encryptedPort,
  type NetworkRecord,
  type NetworkState,
  type SelfRecord,
} from '../../../model/networks/network.ts';
import { macOf, parseAddress, withoutPrefix } from '../../../model/values/ip.ts';
import { chosenMtu, isEncrypted } from '../../../model/values/network-options.ts';
import type { Settings } from '../kernel/kernel.ts';
import { sourceOf, type Underlay } from '../kernel/read.ts';
import {
  addressEntry,
  bridgePort,
  type Entries,
  type Entry,
  type Link,
  type NamespaceState,
  neighbourEntry,
  nodeEntry,
  portEntry,
  type Vxlan,
  vxlanIdentity,
} from '../kernel/state.ts';
import type { TablePlan } from '../kernel/table.ts';
import type { Desired } from '../parts.ts';
import { type PortPlan, portsOf } from './bridge-ports.ts';
import { encryptedMtu } from './encryption.ts';
import { bridge, networkNetns, vxlanName } from './names.ts';
import { spoofTable } from './spoof.ts';
import { vipTables } from './vip.ts';

export interface NetworkPlan {
  readonly netns: string;
  readonly vxlan: Vxlan & { readonly name: string };
  readonly ports: readonly PortPlan[];
  readonly state: NamespaceState;
  readonly tables: readonly TablePlan[];
}

export interface NetworkContext {
  readonly desired: Desired;
  readonly prefix: string;
  readonly underlay: Underlay;
  readonly bridgeNetfilter: boolean;
  /** `remoteEntries` of the network. */
  readonly remote: Entries;
}

export function planNetwork(network: NetworkRecord, self: SelfRecord, context: NetworkContext): NetworkPlan {
  const { desired, prefix, underlay, bridgeNetfilter, remote } = context;
  const ports = [...desired.sandboxes.values()].flatMap((sandbox) => portsOf(sandbox, network));
  const vips = vipTables({ network, self, state: desired.state, ports });
  const ipv6 = network.subnets.some(({ subnet }) => subnet.includes(':'));
  const port = isEncrypted(network.options) ? encryptedPort(self) : self.dataPathPort;
  const vxlan = { name: vxlanName(network.vni), id: network.vni, port, ...sourceOf(underlay), proxy: true };
  const gateways = network.subnets.map(({ subnet, gateway }) => `${gateway}/${subnet.split('/')[1] ?? ''}`);
  return {
    netns: networkNetns(prefix, network.id),
    vxlan,
    ports,
    state: {
      links: linksOf(network, { vxlan, ports, mtu: mtuOf(network, self, underlay) }),
      entries: new Map([
        ...[...gateways, ...vips.addresses.map(alone)].map((address) => addressEntry(address, bridge)),
        ...ports.map(({ mac, name }) => portEntry(mac, name)),
        ...remote,
      ]),
      settings: settingsOf(ipv6, bridgeNetfilter),
    },
    tables: [spoofTable(ports, ipv6), ...vips.tables],
  };
}

/** Lists the networks that have a container on this node. */
export function networksInUse(desired: Desired): readonly NetworkRecord[] {
  const ids = new Set(
    [...desired.sandboxes.values()].flatMap(({ attachments }) => attachments.map(({ networkId }) => networkId)),
  );
  return [...ids].flatMap((id) => desired.state.networks.get(id) ?? []);
}

/**
 * Returns the forwarding and neighbour entries for endpoints on other nodes. Virtual addresses and
 * gateways are not among them: every node has those itself.
 */
export function remoteEntries({ id, vni }: NetworkRecord, self: SelfRecord, state: NetworkState): Entries {
  const device = vxlanName(vni);
  const entries: Entry[] = [];
  for (const { nodeId, attachments } of state.tasks.values()) {
    const node = nodeId === self.nodeId ? undefined : state.peers.get(nodeId);
    const addresses = attachments.find(({ networkId }) => networkId === id)?.addresses ?? [];
    const [first] = addresses;
    if (node === undefined || first === undefined) continue;
    const mac = macOf(withoutPrefix(first));
    entries.push(nodeEntry(mac, device, node.underlay), portEntry(mac, device));
    for (const address of addresses) entries.push(neighbourEntry(withoutPrefix(address), device, mac));
  }
  return new Map(entries);
}

/**
 * Returns the sysctls that virtual IPs need. A new namespace inherits some from the host, so all
 * are set.
 */
function settingsOf(ipv6: boolean, bridgeNetfilter: boolean): Settings {
  const six = ipv6 ? '1' : '0';
  return new Map([
    ['ipv4/ip_forward', '1'],
    ['ipv4/conf/all/rp_filter', '0'],
    ['ipv4/conf/default/rp_filter', '0'],
    ['ipv4/conf/all/send_redirects', '0'],
    ['ipv4/conf/default/send_redirects', '0'],
    ['ipv6/conf/all/forwarding', six],
    ['ipv6/conf/default/accept_ra', '0'],
    // Duplicate address detection would block the bridge's neighbour discovery for two seconds.
    ['ipv6/conf/default/accept_dad', '0'],
    ['ipv6/conf/all/disable_ipv6', ipv6 ? '0' : '1'],
    ['ipv6/conf/default/disable_ipv6', ipv6 ? '0' : '1'],
    ...(bridgeNetfilter
      ? ([
          ['bridge/bridge-nf-call-iptables', '1'],
          ['bridge/bridge-nf-call-ip6tables', six],
          ['bridge/bridge-nf-call-arptables', '0'],
        ] as const)
      : []),
  ]);
}

function linksOf(
  { subnets }: NetworkRecord,
  { vxlan, ports, mtu }: Pick<NetworkPlan, 'vxlan' | 'ports'> & { readonly mtu: number },
): ReadonlyMap<string, Link> {
  const attributes = (...more: readonly Entry[]) => new Map([['mtu', `${mtu}`] as const, ...more, ['up', ''] as const]);
  const onBridge = (hairpin: boolean) =>
    attributes(['master', bridge], bridgePort({ hairpin, learning: false, flood: false }));
  return new Map<string, Link>([
    ['lo', { identity: '', attributes: new Map([['up', '']]) }],
    [
      bridge,
      {
        identity: '',
        attributes: attributes(['address', macOf(subnets[0]?.gateway ?? '')]),
        add: 'type bridge forward_delay 0 mcast_snooping 0',
      },
    ],
    [vxlan.name, { identity: vxlanIdentity(vxlan), attributes: onBridge(false) }],
    ...ports.map(({ name, alias, netns, device, mac }): [string, Link] => [
      name,
      {
        identity: alias,
        // Hairpin mode: a virtual IP may send a container's connection back to that container.
        attributes: onBridge(true),
        add: `mtu ${mtu} type veth peer name ${device} address ${mac} mtu ${mtu} netns ${netns}`,
        peer: { netns, device },
      },
    ]),
  ]);
}

function alone(address: string): string {
  const bare = withoutPrefix(address);
  return `${bare}/${parseAddress(bare)?.family === 6 ? 128 : 32}`;
}

function mtuOf({ options }: NetworkRecord, { tunnel }: SelfRecord, { innerMtu }: Underlay): number {
  return chosenMtu(options) ?? (isEncrypted(options) && tunnel?.step !== 'sealed' ? encryptedMtu(innerMtu) : innerMtu);
}
