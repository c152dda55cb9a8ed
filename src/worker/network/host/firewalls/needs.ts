/** What a node needs of the host's firewall, and the commands that grant it. Pure. */

import { defined } from '../../../../lib/defined.ts';
import { tunnelPort } from '../../../../model/networks/data-path.ts';
import { encryptedPort, type NetworkState, type SelfRecord } from '../../../../model/networks/network.ts';
import type { NetworkProblem } from '../../../../model/node.ts';
import { proxyPorts } from '../../../../model/routes/proxy.ts';
import { challengePort, isWildcard } from '../../../../model/routes/wildcard.ts';
import { canonicalAddress } from '../../../../model/values/ip.ts';
import type { Underlay } from '../../kernel/read.ts';
import { tunnelLink, tunnelPrefix } from '../../kernel/tunnel-link.ts';
import { dnsPort, gatewayAddress, ingressLink, linkPrefix } from '../names.ts';
import { familyOf, hasEncrypted } from '../nftables.ts';
import { type BaseChain, dependsOnTracking, dropTrail, type Hook, type Packet, type Ruleset } from './rules.ts';

/** A rule that accepts. */
export interface Opening {
  /** Tells this rule from our other rules in the chain. */
  readonly name: string;
  /** The links by which a packet comes and goes. A final `+` stands for any ending. */
  readonly from?: string;
  readonly to?: string;
  readonly protocol?: 'tcp' | 'udp' | 'esp';
  readonly port?: number;
}

export interface Need {
  /** The traffic, and what fails without it. */
  readonly what: string;
  readonly traffic?: NetworkProblem['traffic'];
  /**
   * The kind of traffic.
   * - `links`: traffic of our own links, which our table filters.
   * - `encrypted`: traffic that the kernel authenticates.
   * - `tunnel`: traffic that has come through the tunnel.
   * - `port`: traffic to a port of the host. We never admit it, because the administrator chooses
   *   who may reach the port.
   */
  readonly kind: 'links' | 'encrypted' | 'tunnel' | 'port';
  readonly family: Packet['family'];
  readonly hook: Hook;
  readonly openings: readonly Opening[];
  /**
   * The addresses of the other nodes. A printed command opens the port only to these addresses.
   * Absent: it opens the port to everybody.
   */
  readonly sources?: readonly string[];
  /**
   * Sample packets. Each inner list has the ways by which one packet may come, and one of those
   * ways must pass.
   */
  readonly packets: readonly (readonly Packet[])[];
}

export const ourLinks = [`${linkPrefix}+`, ingressLink] as const;
export const tunnelLinks = `${tunnelPrefix}+`;

export function needsOf(self: SelfRecord, state: NetworkState, underlay: Underlay): readonly Need[] {
  return [...linkNeeds(self, underlay), ...nodeNeeds(self, state, underlay), ...routeNeeds(state, underlay)];
}

const first = { state: 'new', sourcePort: '50000', cast: 'host' };

function linkNeeds({ gatewaySubnet }: SelfRecord, { device = 'lo', uplink = device }: Underlay): readonly Need[] {
  const [containers, nodes] = ourLinks;
  const [link, gateway] = [`${linkPrefix}00000000`, gatewayAddress(gatewaySubnet)];
  const tcp = { ...first, family: 'ipv4', protocol: 'tcp' } as const;
  const redirected = { ...tcp, state: 'new dnat' };
  // The gateway stands for any address of its subnet.
  const query = { ...redirected, protocol: 'udp', from: link, source: gateway, target: gateway, port: `${dnsPort}` };
  const own = { kind: 'links', family: 'ipv4' } as const;
  return [
    {
      ...own,
      traffic: 'names',
      what: 'the DNS queries of containers, so they resolve no names',
      hook: 'input',
      openings: (['udp', 'tcp'] as const).map((protocol) => ({
        name: `names by ${protocol}`,
        from: containers,
        protocol,
        port: dnsPort,
      })),
      packets: [[query]],
    },
    {
      ...own,
      traffic: 'forwarding',
      what: 'what this host forwards for containers, so published ports or their way out fail',
      hook: 'forward',
      openings: [
        { name: 'from containers', from: containers },
        { name: 'to containers', to: containers },
        { name: 'from nodes', from: nodes },
        { name: 'to nodes', to: nodes },
      ],
      packets: [
        [{ ...tcp, from: link, to: uplink, source: gateway }],
        [{ ...tcp, from: nodes, to: link, target: gateway }],
        [device, uplink].map((from) => ({ ...redirected, from, to: link, target: gateway })),
        [device, uplink].map((from) => ({ ...redirected, from, to: nodes })),
      ],
    },
  ];
}

function routeNeeds({ sites }: NetworkState, { device = 'lo', uplink = device }: Underlay): readonly Need[] {
  if (sites === undefined) return [];
  const hasTls = [...sites.values()].some(({ routes }) => routes.some(({ secure }) => secure));
  const needPort = (protocol: 'tcp' | 'udp', port: number, effect: string): Need => ({
    ...({ kind: 'port', family: 'ipv4', hook: 'input' } as const),
    traffic: 'routes',
    what: `${protocol}/${port}, so ${effect}`,
    openings: [{ name: 'routes', protocol, port }],
    packets: [[device, uplink].map((from) => ({ ...first, family: 'ipv4', protocol, from, port: `${port}` }))],
  });
  const web = [proxyPorts.http, ...(hasTls ? [proxyPorts.https] : [])].map((port) =>
    needPort('tcp', port, 'clients cannot reach the routes on this node'),
  );
  // The need lasts between renewals, so that a closed port is known before the next one.
  const wildcard = [...sites.values()].find(({ host, thumbprint }) => isWildcard(host) && thumbprint !== undefined);
  if (wildcard === undefined) return web;
  const effect = `the CA cannot ask this node for the certificate of ${wildcard.host}`;
  return [...web, needPort('udp', challengePort, effect), needPort('tcp', challengePort, effect)];
}

function nodeNeeds(self: SelfRecord, state: NetworkState, underlay: Underlay): readonly Need[] {
  const { device = 'lo', uplink = device, isLocal } = underlay;
  const family = familyOf(self.underlay) === 4 ? 'ipv4' : 'ipv6';
  const peers = [...state.peers.values()].filter(({ nodeId }) => nodeId !== self.nodeId);
  const sources = peers.length === 0 ? [{}] : peers.map((peer) => ({ source: canonicalAddress(peer.underlay) }));
  const addresses = [...new Set(peers.map((peer) => canonicalAddress(peer.underlay)))].sort();
  const target = isLocal ? { target: canonicalAddress(self.underlay) } : {};
  const packet = ({ protocol = '', port }: { readonly protocol?: string; readonly port?: number }) =>
    ({ ...first, family, protocol, from: device, ...(port === undefined ? {} : { port: `${port}` }) }) as const;
  const fromPeers = (traffic: 'overlay' | 'encrypted' | 'tunnel', what: string, openings: readonly Opening[]): Need => {
    const packets = openings.flatMap((one) => sources.map((source) => [{ ...packet(one), ...source, ...target }]));
    return {
      what,
      traffic,
      kind: traffic === 'encrypted' ? traffic : 'port',
      family,
      hook: 'input',
      openings,
      sources: addresses,
      packets,
    };
  };
  const { dataPathPort, managerPort, tunnel } = self;
  const effect = 'which networks and published ports need between nodes';
  const plain = fromPeers('overlay', `udp/${dataPathPort}, ${effect}`, [
    { name: 'data path', protocol: 'udp', port: dataPathPort },
  ]);
  const outer = fromPeers('tunnel', `udp/${tunnelPort}, ${effect}`, [
    { name: 'tunnel', protocol: 'udp', port: tunnelPort },
  ]);
  const isSealed = tunnel?.step === 'sealed';
  const needs = [...(tunnel === undefined ? [] : [outer, innerNeed(plain, self, state)]), ...(isSealed ? [] : [plain])];
  if (managerPort !== undefined) {
    // Nodes may reach a manager by other links and addresses than those of the data path.
    const opening = { name: 'manager', protocol: 'tcp', port: managerPort } as const;
    const packets = [[device, uplink].map((from) => ({ ...packet(opening), from }))];
    const what = `tcp/${managerPort}, so other nodes cannot reach this manager`;
    needs.unshift({ what, kind: 'port', family, hook: 'input', openings: [opening], sources: addresses, packets });
  }
  if (!hasEncrypted(state) || isSealed) return needs;
  // A decrypted packet passes the firewall once more.
  const encrypted = fromPeers('encrypted', `ESP or udp/${encryptedPort(self)}, so encrypted networks fail`, [
    { name: 'encrypted', protocol: 'esp' },
    { name: 'decrypted', protocol: 'udp', port: encryptedPort(self) },
  ]);
  return [...needs, encrypted];
}

/**
 * Turns the need for plain VXLAN into the need for VXLAN from the tunnel, which passes the firewall
 * when it leaves the tunnel. The need names no sources, because only nodes can send into the
 * tunnel.
 */
function innerNeed({ sources: _, ...plain }: Need, self: SelfRecord, state: NetworkState): Need {
  const ports = [self.dataPathPort, ...(hasEncrypted(state) ? [encryptedPort(self)] : [])];
  const from = tunnelLink(self.nodeId);
  return {
    ...plain,
    what: `udp/${ports.join(' and ')} from the tunnel, which networks and published ports need between nodes`,
    traffic: 'tunnel',
    kind: 'tunnel',
    openings: ports.map((port) => ({ name: `${port} from the tunnel`, from: tunnelLinks, protocol: 'udp', port })),
    packets: ports.flatMap((port) =>
      plain.packets.map((ways) => ways.map((one) => ({ ...one, from, port: `${port}` }))),
    ),
  };
}

/** A need that a base chain certainly does not meet. */
export interface Block {
  readonly need: Need;
  readonly ruleset: Ruleset;
  readonly base: BaseChain;
  /** firewalld's zone for the packet. */
  readonly zone?: string;
  /** Tailscale drops its own addresses on every other link, ahead of any firewall's rules. */
  readonly isByTailscale?: true;
}

const tailscaleChain = 'ts-input';

export function blocksOf(rulesets: readonly Ruleset[], needs: readonly Need[]): readonly Block[] {
  const bases = rulesets.flatMap((ruleset) => ruleset.bases.map((base) => ({ ruleset, base })));
  return needs.flatMap((need) =>
    bases.flatMap(({ ruleset, base }): readonly Block[] => {
      const trailOf = (packet: Packet) => dropTrail(ruleset, base, packet);
      const [packet] = (base.hook === need.hook && need.packets.find((ways) => ways.every(trailOf))) || [];
      if (packet === undefined) return [];
      const tailscale = { ...base, name: tailscaleChain, dropsByDefault: false };
      if (need.kind === 'tunnel' && dropTrail(ruleset, tailscale, packet) !== undefined)
        return [{ need, ruleset, base, isByTailscale: true }];
      const [zone] = (trailOf(packet) ?? []).flatMap((chain) => zoneChain.exec(chain)?.[1] ?? []).slice(-1);
      return [{ need, ruleset, base, ...(zone === undefined ? {} : { zone }) }];
    }),
  );
}

/** Whether VXLAN in the tunnel meets the same fate in these firewalls without conntrack. */
export function passesUntracked(rulesets: readonly Ruleset[], needs: readonly Need[]): boolean {
  const packets = needs.flatMap(({ kind, packets: all }) => (kind === 'tunnel' ? all.flat() : []));
  // Without addresses, a packet stands for those of all peers, and for those that leave.
  const kinds = new Map(packets.map(({ source: _, target: __, sourcePort: ___, ...rest }) => [rest.port, rest]));
  return (
    kinds.size > 0 && ![...kinds.values()].some((packet) => rulesets.some((one) => dependsOnTracking(one, packet)))
  );
}

/**
 * Matches firewalld's input chain of a zone, and captures the zone's name. It also matches the
 * chains that this chain calls, whose names have a suffix. Those come earlier in a `dropTrail`, so
 * the last match there names the zone.
 */
export const zoneChain = /^(?:filter_)?IN_(?!policy_|allow-host-ipv6)([\w-]+)$/;

export function ownerOf({ table, chains }: Ruleset): 'firewalld' | 'ufw' | undefined {
  if (table === 'inet firewalld' || chains.has('INPUT_ZONES')) return 'firewalld';
  return chains.has('ufw-user-input') || chains.has('ufw6-user-input') ? 'ufw' : undefined;
}

export function reportOf(block: Block): NetworkProblem {
  return {
    kind: block.need.kind === 'tunnel' ? 'tunnel' : 'firewall',
    ...defined({ traffic: block.need.traffic }),
    commands: commandsFor(block),
    message: messageFor(block),
  };
}

export function messageFor(block: Block): string {
  const { need, ruleset, base } = block;
  if (block.isByTailscale === true)
    return `firewall: Tailscale's chain ${tailscaleChain} drops its addresses when they come from the tunnel. Tailscale encrypts already, so use a plain data path, or run this whenever it has started: ${commandsFor(block).join(' && ')}`;
  const owner = ownerOf(ruleset);
  const name =
    owner ?? `chain ${base.name} of ${ruleset.program === 'nft' ? `table ${ruleset.table}` : ruleset.program}`;
  const advice = owner === undefined ? "Run this, and add it to the firewall's saved rules" : 'Run';
  return `firewall: ${name} blocks ${need.what}. ${advice}: ${commandsFor(block).join(' && ')}`;
}

export function commandsFor({ need, ruleset, base, zone, isByTailscale }: Block): readonly string[] {
  const { openings, family, hook } = need;
  const owner = isByTailscale === true ? undefined : ownerOf(ruleset);
  const sources = need.sources && shownSources(need.sources);
  if (owner === 'ufw') return openings.map((opening) => ufwCommand(opening, hook, sources));
  if (owner === 'firewalld') return firewalldCommands(need, zone, sources);
  const inNft = sources === undefined ? '' : `${family === 'ipv4' ? 'ip' : 'ip6'} saddr { ${sources.join(', ')} } `;
  const inIptables = sources === undefined ? '' : `-s ${sources.join(',')} `;
  // Without -w, legacy iptables fails while this daemon, or any other program, reads the rules.
  return openings.map((opening) =>
    ruleset.program === 'nft'
      ? `nft 'insert rule ${ruleset.table} ${base.name} ${inNft}${nftMatch(opening)} accept'`
      : `${ruleset.program} -w -I ${base.name} ${inIptables}${iptablesMatch(opening).join(' ')} -j ACCEPT`,
  );
}

/**
 * The most characters of addresses in a command, since a report is cut at 500 characters. With more
 * addresses, or none yet, the command has a placeholder for the user to fill in.
 */
const sourceCharsMax = 100;

function shownSources(sources: readonly string[]): readonly string[] {
  return sources.length > 0 && sources.join(', ').length <= sourceCharsMax ? sources : ['NODE_ADDRESSES'];
}

function forEachNode(sources: readonly string[], command: string): string {
  return `for node in ${sources.join(' ')}; do ${command}; done`;
}

function firewalldCommands(need: Need, zone: string | undefined, sources?: readonly string[]): readonly string[] {
  const { openings, kind, family } = need;
  const inZone = zone === undefined ? [] : [`--zone=${zone}`];
  if (sources !== undefined) {
    const rules = openings.map(({ protocol, port }) => {
      const match = port === undefined ? `protocol value=${protocol}` : `port port=${port} protocol=${protocol}`;
      return `--add-rich-rule="rule family=${family} source address=$node ${match} accept"`;
    });
    const command = ['firewall-cmd $saved', ...inZone, ...rules].join(' ');
    return [forEachNode(sources, `for saved in "" --permanent; do ${command}; done`)];
  }
  const links = kind === 'tunnel' ? [tunnelLinks] : ourLinks;
  const options =
    kind === 'links' || kind === 'tunnel'
      ? ['--zone=trusted', ...links.map((link) => `--change-interface=${link}`)]
      : [...inZone, ...openings.map(({ protocol, port }) => `--add-port=${port}/${protocol}`)];
  return [`firewall-cmd ${options.join(' ')}`, `firewall-cmd --permanent ${options.join(' ')}`];
}

function ufwCommand({ from, to, protocol, port }: Opening, hook: Hook, sources?: readonly string[]): string {
  if (hook === 'forward') return `ufw route allow ${from === undefined ? `out on ${to}` : `in on ${from}`}`;
  const link = from === undefined ? '' : `in on ${from} `;
  const target = `to any ${port === undefined ? '' : `port ${port} `}proto ${protocol}`;
  if (sources !== undefined) return forEachNode(sources, `ufw allow ${link}from $node ${target}`);
  return from === undefined ? `ufw allow ${port}/${protocol}` : `ufw allow ${link}${target}`;
}

function nftMatch({ from, to, protocol, port }: Opening): string {
  const links = [from && `iifname "${from}"`, to && `oifname "${to}"`].map((match) => match?.replace('+', '*'));
  const rest = port === undefined ? protocol && `meta l4proto ${protocol}` : `${protocol} dport ${port}`;
  return [...links, rest].filter(Boolean).join(' ');
}

export function iptablesMatch({ from, to, protocol, port }: Opening): readonly string[] {
  const options = { '-i': from, '-o': to, '-p': protocol, '--dport': port };
  return Object.entries(options).flatMap(([option, value]) => (value === undefined ? [] : [option, `${value}`]));
}
