/**
 * The desired state of the host's namespace, apart from nftables: links, addresses, routes, rules,
 * neighbours, settings. Pure.
 */
import { defined } from '../../../lib/defined.ts';
import { ingressVni, type PeerRecord, publishedAddress, type SelfRecord } from '../../../model/networks/network.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import { formatBlock, macOf, overlaps, parseBlock } from '../../../model/values/ip.ts';
import { loopbackLabel } from '../kernel/names.ts';
import { type RouteJson, sourceOf, type Underlay } from '../kernel/read.ts';
import {
  addressEntry,
  type Entry,
  type NamespaceState,
  neighbourEntry,
  nodeEntry,
  routeEntry,
  ruleEntry,
  together,
  type Vxlan,
  vxlanIdentity,
} from '../kernel/state.ts';
import type { Desired } from '../parts.ts';
import { type GatewayLink, gatewayLink, linkState } from './gateway-link.ts';
import { entryMark, entryMarkMask, gatewayAddress, ingressLink, linkPrefix, markOf, rulePreference } from './names.ts';

export interface HostPlan {
  readonly links: readonly GatewayLink[];
  /** The device between nodes. */
  readonly ingress: Vxlan;
  readonly mtu: number;
  /** Mark and routing table by node. Peers outside the 20-bit range have none. */
  readonly marks: ReadonlyMap<string, number>;
  /** Hardware address by node. */
  readonly macs: ReadonlyMap<string, string>;
  readonly state: NamespaceState;
}

export interface HostContext {
  readonly desired: Desired;
  /** Ids of the tasks without egress. */
  readonly internal: ReadonlySet<string>;
  readonly underlay: Underlay;
}

export function planHost(self: SelfRecord, { desired, internal, underlay }: HostContext): HostPlan {
  const { dataPathPort: port, ingressPool, gatewaySubnet } = self;
  const { innerMtu: mtu } = underlay;
  const gateway = gatewayAddress(gatewaySubnet);
  const links = [...desired.sandboxes.values()].flatMap((sandbox) => gatewayLink(sandbox, gateway, internal) ?? []);
  const states = links.map((link) => linkState(link, mtu));
  const peers = [...desired.state.peers.values()].filter(({ nodeId }) => nodeId !== self.nodeId);
  const marks = new Map(
    peers.flatMap(({ nodeId, ingressAddress }) => {
      const mark = markOf(ingressAddress, ingressPool);
      return mark === undefined ? [] : [[nodeId, mark] as const];
    }),
  );
  const ingress = { id: ingressVni, port, ...sourceOf(underlay) };
  const between = ingressState(self, { ingress, peers, marks, mtu });
  const macs = new Map(peers.map(({ nodeId, ingressAddress }) => [nodeId, macOf(ingressAddress)]));
  return { links, ingress, mtu, marks, macs, state: together([nodeState(self), between, ...states]) };
}

function nodeState({ gatewaySubnet, ingressPool }: SelfRecord): NamespaceState {
  return {
    links: new Map(),
    entries: new Map([
      addressEntry(`${gatewayAddress(gatewaySubnet)}/32`, 'lo', loopbackLabel),
      addressEntry(`${publishedAddress(ingressPool)}/32`, 'lo', loopbackLabel),
      // Packets to containers that are gone must not leave by the default route.
      routeEntry(`unreachable ${gatewaySubnet}`, ''),
    ]),
    settings: new Map([['ipv4/ip_forward', '1']]),
  };
}

/** Returns the desired state of the link between nodes that carries published ports. */
function ingressState(
  { ingressAddress, gatewaySubnet }: SelfRecord,
  {
    ingress,
    peers,
    marks,
    mtu,
  }: Pick<HostPlan, 'ingress' | 'marks' | 'mtu'> & { readonly peers: readonly PeerRecord[] },
): NamespaceState {
  const attributes = new Map([
    ['address', macOf(ingressAddress)],
    ['mtu', `${mtu}`],
    ['up', ''],
  ]);
  return {
    links: new Map([[ingressLink, { identity: vxlanIdentity(ingress), attributes }]]),
    entries: new Map([
      addressEntry(`${ingressAddress}/32`, ingressLink),
      ...peers.flatMap((peer) => peerEntries(peer, marks.get(peer.nodeId))),
      ...routingRules([...marks.values()], gatewaySubnet),
    ]),
    settings: new Map([
      // Packets keep their clients' source addresses, which may be routed through another link.
      [`ipv4/conf/${ingressLink}/rp_filter`, '2'],
      [`ipv4/conf/${ingressLink}/route_localnet`, '1'],
      [`ipv6/conf/${ingressLink}/disable_ipv6`, '1'],
    ]),
  };
}

function peerEntries(peer: PeerRecord, mark: number | undefined): readonly Entry[] {
  const { gatewaySubnet, ingressAddress, underlay } = peer;
  const mac = macOf(ingressAddress);
  const way = `via ${ingressAddress} dev ${ingressLink} onlink`;
  return [
    nodeEntry(mac, ingressLink, underlay),
    neighbourEntry(ingressAddress, ingressLink, mac),
    routeEntry(ingressAddress, `dev ${ingressLink}`),
    routeEntry(gatewaySubnet, way),
    ...(mark === undefined ? [] : [routeEntry(`default table ${mark}`, way)]),
  ];
}

const mainTable = 254;

function routingRules(marks: readonly number[], gatewaySubnet: string): readonly Entry[] {
  const hex = (value: number) => `0x${value.toString(16)}`;
  const { skip, own, peers, end } = rulePreference;
  if (marks.length === 0) return [];
  return [
    `pref ${skip} not fwmark ${hex(entryMark)}/${hex(entryMarkMask)} goto ${end}`,
    // With `src_valid_mark`, the reverse-path check uses marks and must still find local
    // containers.
    `pref ${own} to ${gatewaySubnet} lookup ${mainTable}`,
    ...marks.map((mark) => `pref ${peers} fwmark ${hex(mark)} lookup ${mark}`),
    `pref ${end} nop`,
  ].map((rule) => ruleEntry(rule));
}

/**
 * The kernel's number for the type of a route to the host's own address. An address with the prefix
 * /32 has no other route.
 */
const localType = '2';
/** How `ip` names a link that is deleted while it lists the routes, such as an ending task's. */
const deletedLink = /^if\d+$/;

/** Reports the addresses and routes of others that overlap the cluster's pools or subnets. */
export function overlapProblems({ state }: Desired, routes: readonly RouteJson[]): readonly NetworkProblem[] {
  const { self } = state;
  if (self === undefined) return [];
  const foreign = routes.flatMap(({ dst, dev: device = '', table, type }) => {
    const block = parseBlock(dst.includes('/') ? dst : `${dst}/32`);
    const isOurs = device === ingressLink || device.startsWith(linkPrefix);
    const counts = (table === undefined || `${type}` === localType) && !deletedLink.test(device);
    return block === undefined || isOurs || !counts || device === 'lo' ? [] : [{ block, device }];
  });
  const problems: NetworkProblem[] = [];
  const check = (text: string, what: string, advice: string, networkId?: string) => {
    const block = parseBlock(text);
    const clash = block === undefined ? undefined : foreign.find((route) => overlaps(route.block, block));
    if (block === undefined || clash === undefined) return;
    const by = clash.device === '' ? '' : ` of ${clash.device}`;
    const message = `${what} ${formatBlock(block)} overlaps this host's route to ${formatBlock(clash.block)}${by}: hosts there may be out of reach; ${advice}`;
    problems.push({ ...defined({ networkId }), message });
  };
  for (const pool of self.gatewayPools) check(pool, 'the gateway pool', 'choose another with --gateway-pool at init');
  check(self.ingressPool, 'the ingress pool', 'choose another with --ingress-pool at init');
  for (const { id, name, subnets, driver } of state.networks.values()) {
    // The other drivers put containers on the host's own networks.
    if (driver !== 'overlay') continue;
    const advice = 'choose another with --subnet, or pools with --default-addr-pool at init';
    for (const { subnet } of subnets) check(subnet, `network ${name}: subnet`, advice, id);
  }
  return problems;
}
