/**
 * Reads our objects in a network namespace from the tools' JSON. `ip` prints numbers (`-N`): its
 * names for protocols, tables and scopes come from files that differ between hosts.
 */
import { defined } from '../../../lib/defined.ts';
import { tunnelBytes } from '../../../model/networks/data-path.ts';
import type { SelfRecord } from '../../../model/networks/network.ts';
import { canonicalAddress } from '../../../model/values/ip.ts';
import { type Kernel, type Netns, type Settings, within } from './kernel.ts';
import { loopbackLabel, routeProtocols, ruleProtocols } from './names.ts';
import {
  addressEntry,
  anyIpv6,
  bridgePort,
  type Entries,
  type Entry,
  type Link,
  type NamespaceState,
  neighbourEntry,
  nodeEntry,
  portEntry,
  routeEntry,
  ruleEntry,
  type Vxlan,
  vxlanIdentity,
} from './state.ts';
import { isTunnelLink } from './tunnel-link.ts';

interface LinkJson {
  readonly ifname: string;
  readonly flags: readonly string[];
  readonly mtu: number;
  readonly address?: string;
  readonly master?: string;
  readonly ifalias?: string;
  readonly linkinfo?: {
    readonly info_kind?: string;
    readonly info_data?: {
      readonly id: number;
      readonly port: number;
      readonly local?: string;
      readonly local6?: string;
      readonly learning: boolean;
      readonly proxy: boolean;
    };
    readonly info_slave_data?: Readonly<Record<'hairpin' | 'learning' | 'flood', boolean>>;
  };
  readonly addr_info?: readonly {
    readonly local: string;
    readonly prefixlen: number;
    readonly scope: string | number;
    readonly label?: string;
  }[];
}

interface NeighbourJson {
  readonly dst: string;
  readonly dev: string;
  readonly lladdr?: string;
}

interface ForwardingJson {
  readonly mac: string;
  readonly ifname: string;
  readonly dst?: string;
  readonly state?: string;
}

export interface RouteJson {
  readonly dst: string;
  /** Absent: `unicast`. */
  readonly type?: string | number;
  readonly gateway?: string;
  readonly dev?: string;
  /** Absent: `main`. */
  readonly table?: string | number;
  readonly protocol?: string | number;
  readonly flags?: readonly string[];
}

type RuleJson = Readonly<Record<string, string | number | undefined>>;

/** The kernel's numbers. */
const globalScope = '0';
const unreachableType = '7';

/**
 * Reads our links with their addresses, neighbours and forwarding entries, and our addresses on
 * `lo`.
 */
export async function readNamespace(
  kernel: Kernel,
  netns: Netns,
  isOurs: (name: string, link: Link) => boolean,
): Promise<NamespaceState> {
  const [all, neighbours, forwarding] = await Promise.all([
    readLinks(kernel, netns),
    readList<NeighbourJson>(kernel, netns, 'ip', ['neigh', 'show', 'nud', 'permanent']),
    readList<ForwardingJson>(kernel, netns, 'bridge', ['fdb', 'show']),
  ]);
  const links = new Map(all.map((link) => [link.ifname, linkOf(link)] as const).filter((one) => isOurs(...one)));
  const entries = [
    ...all.flatMap((link) => addressesOf(link, links.has(link.ifname))),
    ...neighbours
      .filter(({ dev }) => links.has(dev))
      .map(({ dst, dev, lladdr = '' }) => neighbourEntry(dst, dev, lladdr)),
    ...forwarding.filter(({ ifname }) => links.has(ifname)).flatMap(forwardingEntry),
  ];
  return { links, entries: new Map(entries), settings: new Map() };
}

/**
 * Reads our routes and routing rules, which are IPv4 only, and the routes of others. Another
 * program may use the same protocol number, so ours must also have one of our links or preferences.
 */
export async function readRoutes(
  kernel: Kernel,
  ours: { readonly isLink: (name: string) => boolean; readonly preferences: readonly number[] },
): Promise<{ readonly entries: Entries; readonly foreign: readonly RouteJson[] }> {
  const [all, rules] = await Promise.all([
    readList<RouteJson>(kernel, undefined, 'ip', ['-4', 'route', 'show', 'table', 'all']),
    // `ip` shows the protocol `kernel` only with `-d`.
    readList<RuleJson>(kernel, undefined, 'ip', ['-4', '-d', 'rule', 'show']),
  ]);
  const isOurRoute = ({ protocol, type, dev = '', table }: RouteJson) =>
    routeProtocols.includes(`${protocol}`) &&
    (type === undefined ? ours.isLink(dev) : `${type}` === unreachableType && table === undefined);
  const isOurRule = ({ protocol, priority }: RuleJson) =>
    ruleProtocols.includes(`${protocol}`) && ours.preferences.includes(Number(priority));
  return {
    entries: new Map([...all.filter(isOurRoute).map(routeOf), ...rules.filter(isOurRule).map(ruleOf)]),
    foreign: all.filter((route) => !isOurRoute(route)),
  };
}

export function readLinks(kernel: Kernel, netns: Netns): Promise<readonly LinkJson[]> {
  return readList<LinkJson>(kernel, netns, 'ip', ['-d', 'addr', 'show']);
}

/** Reads settings of a namespace that is not this process's. */
export async function readSettings(kernel: Kernel, netns: Netns, paths: Iterable<string>): Promise<Settings> {
  const script = `cd /proc/sys/net && grep -s '' ${[...paths].join(' ')}; true`;
  const lines = (await kernel.read(...within(netns, 'sh', ['-c', script]))).split('\n');
  return new Map(lines.map((line) => [line.slice(0, line.indexOf(':')), line.slice(line.indexOf(':') + 1)]));
}

export interface Underlay {
  readonly address: string;
  /** The address is on an interface here. False: the node is behind NAT. */
  readonly isLocal: boolean;
  /** The largest packet that fits into VXLAN on the way to other nodes. */
  readonly innerMtu: number;
  /** The MTU of the interface. */
  readonly mtu?: number;
  /** The interface by which other nodes reach this one. */
  readonly device?: string;
  /** The interface of the default route. */
  readonly uplink?: string;
}

/** Returns the source address of VXLAN packets. Behind NAT, routing chooses it. */
export function sourceOf({ address, isLocal }: Underlay): Pick<Vxlan, 'local'> {
  if (isLocal) return { local: address };
  return address.includes(':') ? { local: anyIpv6 } : {};
}

/** Outer IP and UDP headers, VXLAN's own, and the inner Ethernet header. */
const overheadBytes = { 4: 50, 6: 70 } as const;
const mtuMax = 65_535;
/**
 * The largest MTU behind NAT. Packets then cross the internet, whatever the host's own network
 * carries.
 */
const natMtuMax = 1500;

/**
 * Returns the size of the largest packet that fits into the tunnel. IPv6 allows no less than 1280.
 */
export function tunnelMtu({ address, mtu = 1500 }: Pick<Underlay, 'address' | 'mtu'>): number {
  return Math.max(mtu - tunnelBytes(address), address.includes(':') ? 1280 : 0);
}

/**
 * Reads how this host reaches the other nodes. The MTU comes from the interface that has the
 * address, or else from the default route's. Until the tunnel is sealed, the inner MTU stays that
 * of the plain path, and the tunnel carries fragments.
 */
export async function readUnderlay(
  kernel: Kernel,
  { underlay: address, tunnel }: Pick<SelfRecord, 'underlay' | 'tunnel'>,
): Promise<Underlay> {
  const [links, routes] = await Promise.all([
    readLinks(kernel, undefined),
    readList<RouteJson>(kernel, undefined, 'ip', [address.includes(':') ? '-6' : '-4', 'route', 'show', 'default']),
  ]);
  const wanted = canonicalAddress(address);
  const own = links.find(
    ({ ifname, addr_info = [] }) => !isTunnelLink(ifname) && addr_info.some(({ local }) => local === wanted),
  );
  const uplink = routes[0]?.dev;
  const { mtu: given = 1500, ifname: device } = own ?? links.find(({ ifname }) => ifname === uplink) ?? {};
  const mtu = Math.min(given, own === undefined ? natMtuMax : mtuMax);
  const innerMtu =
    (tunnel?.step === 'sealed' ? tunnelMtu({ address, mtu }) : mtu) - overheadBytes[wanted.includes(':') ? 6 : 4];
  return { address, isLocal: own !== undefined, innerMtu, mtu, ...defined({ device, uplink }) };
}

function linkOf({ flags, mtu, address = '', master, ifalias = '', linkinfo = {} }: LinkJson): Link {
  const { info_kind: kind, info_data: data, info_slave_data: port } = linkinfo;
  const attributes: readonly Entry[] = [
    ['address', address],
    ['mtu', `${mtu}`],
    ...(master === undefined ? [] : [['master', master] as const]),
    ...(port === undefined ? [] : [bridgePort(port)]),
    ...(flags.includes('UP') ? [['up', ''] as const] : []),
  ];
  const isVxlan = kind === 'vxlan' && data !== undefined;
  return {
    identity: isVxlan ? vxlanIdentity({ ...data, ...defined({ local: data.local ?? data.local6 }) }) : ifalias,
    attributes: new Map(attributes),
  };
}

function addressesOf({ ifname, addr_info = [] }: LinkJson, isOurs: boolean): readonly Entry[] {
  return addr_info
    .filter(({ scope, label }) => `${scope}` === globalScope && (isOurs || label === loopbackLabel))
    .map(({ local, prefixlen, label }) =>
      addressEntry(`${local}/${prefixlen}`, ifname, label === ifname ? undefined : label),
    );
}

function forwardingEntry({ mac, ifname, dst, state }: ForwardingJson): readonly Entry[] {
  if (dst !== undefined) return [nodeEntry(mac, ifname, dst)];
  return state === 'static' ? [portEntry(mac, ifname)] : [];
}

function routeOf({ type, dst, gateway, dev, table, protocol, flags = [] }: RouteJson): Entry {
  const way = [gateway && `via ${gateway}`, dev && `dev ${dev}`, flags.includes('onlink') && 'onlink'];
  return routeEntry(words([type && 'unreachable', dst, table && `table ${table}`]), words(way), `${protocol}`);
}

function ruleOf(rule: RuleJson): Entry {
  const { priority, dst, dstlen = 32, fwmark, fwmask, table, protocol } = rule;
  return ruleEntry(
    words([
      `pref ${priority}`,
      'not' in rule && 'not',
      dst && `to ${dst}/${dstlen}`,
      fwmark && `fwmark ${fwmark}${fwmask === undefined ? '' : `/${fwmask}`}`,
      rule['goto'] && `goto ${rule['goto']}`,
      'nop' in rule && 'nop',
      table && `lookup ${table}`,
    ]),
    `${protocol}`,
  );
}

function words(parts: readonly (string | number | false | undefined)[]): string {
  return parts.filter(Boolean).join(' ');
}

/**
 * Runs `ip` or `bridge`, and parses the JSON list that it prints. The tools print nothing at all
 * for an empty list.
 */
export async function readList<T>(
  kernel: Kernel,
  netns: Netns,
  program: 'ip' | 'bridge',
  args: readonly string[],
): Promise<readonly T[]> {
  const options = program === 'ip' ? ['-j', '-N'] : ['-j'];
  const text = (await kernel.read(...within(netns, program, [...options, ...args]))).trim();
  return text === '' ? [] : (JSON.parse(text) as readonly T[]);
}
