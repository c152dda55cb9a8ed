/** What a node has at each step of the data path: rules, guards and peers. Pure. */
import { type DataPathOrder, isTrial, probePort, tunnelPort, usesTunnel } from '../../../model/networks/data-path.ts';
import { encryptedPort, type NetworkState, type PeerRecord, type SelfRecord } from '../../../model/networks/network.ts';
import { canonicalAddress } from '../../../model/values/ip.ts';
import { isEncrypted } from '../../../model/values/network-options.ts';
import { firstPreference } from '../kernel/names.ts';
import type { TablePlan } from '../kernel/table.ts';
import { tunnelLinks } from '../kernel/tunnel-link.ts';

/** The routing table whose only route leads into the tunnel. */
export const tunnelTable = 5449;
/** The preferences of the tunnel's routing rules. They end where those of the host's part begin. */
export const preferences = {
  wayBack: firstPreference,
  plainProbes: firstPreference + 1,
  probes: firstPreference + 2,
  all: firstPreference + 3,
  neverClear: firstPreference + 4,
  end: firstPreference + 5,
} as const;
/** The preferences that 0.2.0 used. Its rules came after those of VPNs. */
export const earlierPreferences = [5445, 5446, 5447, 5448, 5449];

/**
 * Over IPv6, firewalld drops a packet unless the route to its source, by its mark, leads back into
 * its link. So packets from the tunnel have this mark while they pass that check.
 */
const fromTunnelMark = '0x54700000';

/**
 * Returns the routing rules by preference, in an order in which they can be added. Test packets
 * take the way that the traffic does not take yet. `iif lo` leaves out what containers send to
 * these ports.
 */
export function rulesOf(self: SelfRecord, order: DataPathOrder): ReadonlyMap<number, string> {
  const vxlan = `iif lo ipproto 17 dport ${self.dataPathPort}-${encryptedPort(self)}`;
  const probes = `${vxlan} sport ${probePort}`;
  const rules = new Map<number, string>();
  if (self.underlay.includes(':')) rules.set(preferences.wayBack, `fwmark ${fromTunnelMark} lookup ${tunnelTable}`);
  if (!usesTunnel(order))
    return isTrial(order) ? rules.set(preferences.probes, `${probes} lookup ${tunnelTable}`) : rules;
  rules.set(preferences.all, `${vxlan} lookup ${tunnelTable}`);
  // The route vanishes with its device. This rule then keeps the packets from leaving in clear.
  rules.set(preferences.neverClear, `${vxlan} unreachable`);
  if (isTrial(order))
    rules.set(preferences.end, 'nop').set(preferences.plainProbes, `${probes} goto ${preferences.end}`);
  return rules;
}

/**
 * Returns the name of the set of senders that a trial has heard. Each trial has its own set, so
 * that none begins with what an earlier trial heard.
 */
export function heardSet({ turn }: DataPathOrder): string {
  return `heard_${turn}`;
}

/**
 * Plans the table that lets only VXLAN out of the tunnel. Once the tunnel is sealed, the table also
 * lets VXLAN pass no other link.
 */
export function tunnelGuards(self: SelfRecord, order: DataPathOrder): TablePlan {
  const vxlan = `udp dport { ${self.dataPathPort}, ${encryptedPort(self)} }`;
  const seal = (link: string) => (order.step === 'sealed' ? [`${link} != "lo" ${vxlan} drop`] : []);
  const chains = new Map<string, readonly string[]>([
    [
      'input',
      [
        'type filter hook input priority filter;',
        `iifname ${tunnelLinks} ${vxlan} accept`,
        // While encrypted networks change over, some of their packets use both ESP and the tunnel.
        `iifname ${tunnelLinks} meta l4proto 50 accept`,
        // IPv6 reassembles after this hook, and only a first fragment has a port.
        `iifname ${tunnelLinks} frag frag-off != 0 accept`,
        `iifname ${tunnelLinks} drop`,
        ...seal('iifname'),
      ],
    ],
    ['forward', ['type filter hook forward priority filter;', `iifname ${tunnelLinks} drop`]],
    ['output', ['type filter hook output priority filter;', `oifname ${tunnelLinks} accept`, ...seal('oifname')]],
  ]);
  if (self.underlay.includes(':')) {
    const mark = (hook: string, value: string) => [
      `type filter hook ${hook} priority filter;`,
      `iifname ${tunnelLinks} meta mark set ${value}`,
    ];
    chains.set('mark_in', mark('prerouting', fromTunnelMark)).set('unmark_in', mark('input', '0'));
  }
  if (order.step === 'sealed') chains.set('quotes', quoteGuard(self));
  const table = { family: 'inet', sets: new Map(), chains, branches: new Map(), elements: new Map() } as const;
  if (!isTrial(order)) return table;
  const [family, type] = self.underlay.includes(':') ? ['ip6', 'ipv6_addr'] : ['ip', 'ipv4_addr'];
  const way = `iifname ${order.wanted === 'encrypted' ? '' : '!= '}${tunnelLinks}`;
  chains.set('hear', [
    // This chain comes after every other firewall, so that only the packets that they admit count.
    'type filter hook input priority 10000;',
    `${way} ${vxlan} add @${heardSet(order)} { ${family} saddr . udp dport }`,
  ]);
  const set = { kind: 'set', type: `type ${type} . inet_service; flags dynamic; size 65535;` } as const;
  return { ...table, sets: new Map([[heardSet(order), set]]) };
}

/**
 * Returns the chain that drops ICMP errors which quote a VXLAN packet. A firewall that rejects a
 * packet from the tunnel, as firewalld does after a reload, sends such an error, and the quote
 * would leave in clear. The offsets lead to the quoted protocol and port.
 */
function quoteGuard(self: SelfRecord): readonly string[] {
  const [icmp, protocolAt, portAt] = self.underlay.includes(':') ? ['icmpv6', 112, 400] : ['icmp', 136, 240];
  const error = `${icmp} type { destination-unreachable, time-exceeded, parameter-problem }`;
  const quoted = `@th,${protocolAt},8 17 @th,${portAt},16 { ${self.dataPathPort}, ${encryptedPort(self)} }`;
  return ['type filter hook output priority filter;', `oifname != "lo" ${error} ${quoted} drop`];
}

/** A node and a port, between which test packets travel in both directions. */
export interface Probed {
  readonly nodeId: string;
  readonly address: string;
  readonly port: number;
}

/**
 * Lists the nodes and ports to which the trial sends test packets. On the way back to plain, IPsec
 * is also tried, with the nodes that share an encrypted network.
 */
export function probesOf(self: SelfRecord, order: DataPathOrder, state: NetworkState): readonly Probed[] {
  const isSealed = ({ networkId }: { readonly networkId: string }) =>
    isEncrypted(state.networks.get(networkId)?.options);
  const tasks = order.wanted === 'plain' ? [...state.tasks.values()] : [];
  const sharing = new Set(tasks.filter(({ attachments }) => attachments.some(isSealed)).map(({ nodeId }) => nodeId));
  return othersOf(self, state).flatMap(({ nodeId, underlay }) =>
    [self.dataPathPort, ...(sharing.has(nodeId) ? [encryptedPort(self)] : [])].map((port) => ({
      nodeId,
      address: canonicalAddress(underlay),
      port,
    })),
  );
}

/**
 * Lists the peers on other hosts. It compares addresses and not ids, because a host that has left
 * and joined again is in the records twice.
 */
export function othersOf(self: SelfRecord, { peers }: NetworkState): readonly PeerRecord[] {
  const own = canonicalAddress(self.underlay);
  return [...peers.values()].filter(({ underlay }) => canonicalAddress(underlay) !== own);
}

/** The data path address of each peer, by its public key. */
export type Peers = ReadonlyMap<string, string>;

/**
 * Chooses the peers of the device. An address can belong to only one key. Its present owner keeps
 * it unless that node is down, so no node gets the traffic of another by naming its address.
 */
export function peersOf(self: SelfRecord, state: NetworkState, present: Peers): Peers {
  const rank = ({ down, tunnelKey = '', underlay }: PeerRecord) =>
    (down === true ? 0 : 2) + (present.get(tunnelKey) === canonicalAddress(underlay) ? 1 : 0);
  const owners = new Map<string, string>();
  for (const { underlay, tunnelKey } of othersOf(self, state).toSorted((one, other) => rank(one) - rank(other)))
    if (tunnelKey !== undefined) owners.set(canonicalAddress(underlay), tunnelKey);
  return new Map([...owners].map(([address, key]) => [key, address]));
}

/**
 * The seconds between keepalives. A keepalive holds the way open through NAT and stateful
 * firewalls, and makes a new device greet its peers.
 */
const keepaliveS = 25;

/**
 * Returns the peers' configuration for `wg addconf`. It has only the changed peers, because the
 * others may have an endpoint that WireGuard has learned.
 */
export function peerSections(wanted: Peers, present: Peers): readonly string[] {
  return [...wanted]
    .filter(([key, address]) => present.get(key) !== address)
    .flatMap(([key, address]) => [
      '[Peer]',
      `PublicKey = ${key}`,
      `AllowedIPs = ${address}`,
      `Endpoint = ${address.includes(':') ? `[${address}]` : address}:${tunnelPort}`,
      `PersistentKeepalive = ${keepaliveS}`,
    ]);
}
