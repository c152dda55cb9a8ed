/**
 * The desired and the observed state of a network namespace, in one form. The difference of the two
 * is the work to do. Pure: `read.ts` reads a state from the kernel, `write.ts` applies a
 * difference.
 */
import { canonicalAddress } from '../../../model/values/ip.ts';
import type { Settings } from './kernel.ts';
import { routeProtocol, ruleProtocol } from './names.ts';

export interface Link {
  /** The link's immutable configuration. If it differs, the link is recreated. */
  readonly identity: string;
  /** Mutable attributes, as `ip link set` arguments: `mtu` → `1450`, `up` → ``. */
  readonly attributes: ReadonlyMap<string, string>;
  /** The arguments after `ip link add NAME`. Absent: the link is created separately. */
  readonly add?: string;
  /** The veth peer in a container. Both ends have the same MTU. */
  readonly peer?: { readonly netns: string; readonly device: string };
}

/**
 * Addresses, routes, routing rules, neighbours and forwarding entries, in the syntax of `ip` and
 * `bridge`: `neigh 10.0.1.12 dev vx4097` → `lladdr 02:42:0a:00:01:0c nud permanent`. The key is
 * what `delete` needs.
 */
export type Entries = ReadonlyMap<string, string>;
export type Entry = readonly [key: string, value: string];

/** Contains only the objects that we own. */
export interface NamespaceState {
  readonly links: ReadonlyMap<string, Link>;
  readonly entries: Entries;
  readonly settings: Settings;
}

export const emptyNamespace: NamespaceState = { links: new Map(), entries: new Map(), settings: new Map() };

export function together(states: readonly NamespaceState[]): NamespaceState {
  return {
    links: new Map(states.flatMap(({ links }) => [...links])),
    entries: new Map(states.flatMap(({ entries }) => [...entries])),
    settings: new Map(states.flatMap(({ settings }) => [...settings])),
  };
}

/**
 * Returns the entry for `address`, which has its prefix length. No other interface has the address,
 * so IPv6 need not look for duplicates.
 */
export function addressEntry(address: string, device: string, label?: string): Entry {
  const [bare = '', prefix = ''] = address.split('/');
  const value = label === undefined ? '' : `label ${label}`;
  return [`addr ${canonicalAddress(bare)}/${prefix} dev ${device}`, bare.includes(':') ? 'nodad' : value];
}

export function neighbourEntry(address: string, device: string, mac: string): Entry {
  return [`neigh ${canonicalAddress(address)} dev ${device}`, `lladdr ${mac} nud permanent`];
}

/**
 * Returns the entry by which a VXLAN device sends the frames for this hardware address to `node`.
 */
export function nodeEntry(mac: string, device: string, node: string): Entry {
  return [`fdb ${mac} dev ${device} self`, `dst ${canonicalAddress(node)} permanent`];
}

/** Returns the entry by which a bridge sends the frames for this hardware address to `device`. */
export function portEntry(mac: string, device: string): Entry {
  return [`fdb ${mac} dev ${device} master`, 'static'];
}

/** Returns the attribute of a link that says how its bridge treats the link. */
export function bridgePort(flags: Readonly<Record<'hairpin' | 'learning' | 'flood', boolean>>): Entry {
  const word = (name: keyof typeof flags) => `${name} ${flags[name] ? 'on' : 'off'}`;
  return ['type bridge_slave', [word('hairpin'), word('learning'), word('flood')].join(' ')];
}

/**
 * Returns the entry for a route. `to` is the destination, with a table unless that is `main`. `way`
 * is for example `via 10.255.0.2 dev ing0 onlink`.
 */
export function routeEntry(to: string, way: string, protocol = routeProtocol): Entry {
  return [`route ${to} proto ${protocol}`, way];
}

export function ruleEntry(rule: string, protocol = ruleProtocol): Entry {
  return [`rule ${rule} protocol ${protocol}`, ''];
}

export interface Vxlan {
  readonly id: number;
  readonly port: number;
  /** The source address of outer packets. Absent: routing chooses it. */
  readonly local?: string;
  /** Whether the device learns forwarding entries from traffic. Ours never do. */
  readonly learning?: boolean;
  /** Whether the device answers ARP and neighbour solicitations from its neighbour table. */
  readonly proxy?: boolean;
}

/**
 * As a device's `local`, this address makes the device use IPv6, and still leaves the source to
 * routing.
 */
export const anyIpv6 = '::';

/**
 * Returns the identity of a VXLAN device, which doubles as the arguments after `ip link add …
 * type`.
 */
export function vxlanIdentity({ id, port, local, learning = false, proxy = false }: Vxlan): string {
  const from = local === undefined || local === anyIpv6 ? '' : ` local ${canonicalAddress(local)}`;
  return `vxlan id ${id} dstport ${port}${from} ${learning ? 'learning' : 'nolearning'}${proxy ? ' proxy' : ''}`;
}

interface Lines {
  readonly ip: readonly string[];
  readonly bridge: readonly string[];
}

export interface Changes {
  /** Links to delete: unwanted, or with a different identity. */
  readonly stale: readonly string[];
  /** Links to make. */
  readonly missing: readonly string[];
  /** Veth peers whose MTU must change. */
  readonly resized: readonly { readonly netns: string; readonly device: string; readonly mtu: string }[];
  readonly settings: Settings;
  readonly added: Lines;
  readonly removed: Lines;
}

export function changesOf(wanted: NamespaceState, before: NamespaceState): Changes {
  const stale = [...before.links]
    .filter(([name, { identity }]) => wanted.links.get(name)?.identity !== identity)
    .map(([name]) => name);
  const observed = withoutLinks(before, stale);
  const links = [...wanted.links];
  return {
    stale,
    missing: links.filter(([name]) => !observed.links.has(name)).map(([name]) => name),
    resized: links.flatMap(([name, { attributes, peer }]) => {
      const [mtu = '', now] = [attributes.get('mtu'), observed.links.get(name)?.attributes.get('mtu')];
      return peer === undefined || now === undefined || now === mtu ? [] : [{ ...peer, mtu }];
    }),
    settings: missingFrom(observed.settings, wanted.settings),
    added: byTool(
      [...missingFrom(observed.entries, wanted.entries)].map(([key, value]) => lineOf(key, addVerb(key), value)),
      links.flatMap(([name, link]) => linkLines(name, link, observed.links.get(name))),
    ),
    removed: byTool(
      [...observed.entries.keys()].filter((key) => !wanted.entries.has(key)).map((key) => lineOf(key, 'delete')),
    ),
  };
}

export function isNothing({ stale, missing, resized, settings, added, removed }: Changes): boolean {
  const lists = [stale, missing, resized, added.ip, added.bridge, removed.ip, removed.bridge];
  return settings.size === 0 && lists.every((list) => list.length === 0);
}

/** Returns what is left of a state when these links are deleted. Their entries go with them. */
export function withoutLinks(state: NamespaceState, names: readonly string[]): NamespaceState {
  if (names.length === 0) return state;
  const gone = new Set(names);
  const isLeft = ([key, value]: Entry) => !gone.has(/ dev (\S+)/.exec(`${key} ${value}`)?.[1] ?? '');
  return {
    ...state,
    links: new Map([...state.links].filter(([name]) => !gone.has(name))),
    entries: new Map([...state.entries].filter(isLeft)),
  };
}

function linkLines(name: string, { add, attributes }: Link, observed: Link | undefined): readonly string[] {
  return [
    ...(observed === undefined && add !== undefined ? [`link add ${name} ${add}`] : []),
    ...[...missingFrom(observed?.attributes ?? new Map(), attributes)].map(([attribute, value]) =>
      `link set ${name} ${attribute} ${value}`.trimEnd(),
    ),
  ];
}

function missingFrom(observed: ReadonlyMap<string, string>, wanted: ReadonlyMap<string, string>): Map<string, string> {
  return new Map([...wanted].filter(([key, value]) => observed.get(key) !== value));
}

/** Chooses the verb that adds an entry. `ip rule` has no `replace`. */
function addVerb(key: string): string {
  return key.startsWith('rule ') ? 'add' : 'replace';
}

function lineOf(key: string, verb: string, value = ''): string {
  return `${key.replace(' ', ` ${verb} `)} ${value}`.trimEnd();
}

function byTool(entries: readonly string[], links: readonly string[] = []): Lines {
  const isBridge = (line: string) => line.startsWith('fdb ');
  return { ip: [...links, ...entries.filter((line) => !isBridge(line))], bridge: entries.filter(isBridge) };
}
