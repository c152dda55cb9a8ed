/**
 * Anti-spoofing: a table in the bridge family accepts a frame by its port, hardware address and IP
 * address together. It accepts all frames of other nodes and of the bridge. Pure.
 */
import { canonicalAddress, parseAddress, withoutPrefix } from '../../../model/values/ip.ts';
import { branchName, type TablePlan } from '../kernel/table.ts';
import type { PortPlan } from './bridge-ports.ts';
import { bridge } from './names.ts';

const sets: TablePlan['sets'] = new Map([['own4', { kind: 'set', type: 'type ifname . ether_addr . ipv4_addr;' }]]);
const chains: TablePlan['chains'] = new Map([['c_pre', preChain([])]]);

const sets6: TablePlan['sets'] = new Map([
  ...sets,
  ['own6', { kind: 'set', type: 'type ifname . ether_addr . ipv6_addr;' }],
  ['macs', { kind: 'set', type: 'type ifname . ether_addr;' }],
  ['adverts', { kind: 'map', type: 'type ifname : verdict;' }],
]);
const chains6: TablePlan['chains'] = new Map([
  // Neighbour advertisements name a port's own addresses. Link-local ones are checked by the
  // hardware address alone.
  ['c_nd', ['iifname vmap @adverts']],
  [
    'c_six',
    [
      'icmpv6 type { nd-router-advert, nd-redirect } drop',
      'icmpv6 type nd-neighbor-advert goto c_nd',
      'ip6 saddr fe80::/10 accept',
      'ip6 saddr :: icmpv6 type nd-neighbor-solicit accept',
      'iifname . ether saddr . ip6 saddr @own6 accept',
      'drop',
    ],
  ],
  ['c_pre', preChain(['ether type ip6 iifname . ether saddr @macs jump c_six'])],
]);

export function spoofTable(ports: readonly PortPlan[], ipv6: boolean): TablePlan {
  const elements = new Map([...(ipv6 ? sets6 : sets).keys()].map((set) => [set, new Map<string, string>()]));
  const branches = new Map<string, readonly string[]>();
  for (const { name, mac, addresses } of ports) {
    const own = addresses.map((address) => canonicalAddress(withoutPrefix(address)));
    for (const address of own)
      elements.get(address.includes(':') ? 'own6' : 'own4')?.set(`${name} . ${mac} . ${address}`, '');
    if (!ipv6) continue;
    const rules = advertRules(own.filter((address) => address.includes(':')));
    branches.set(branchName(rules), rules);
    elements.get('macs')?.set(`${name} . ${mac}`, '');
    elements.get('adverts')?.set(name, `goto ${branchName(rules)}`);
  }
  return { family: 'bridge', sets: ipv6 ? sets6 : sets, chains: ipv6 ? chains6 : chains, branches, elements };
}

function preChain(more: readonly string[]): readonly string[] {
  return [
    'type filter hook prerouting priority -300; policy accept;',
    'iifname "vx*" accept',
    `iifname "${bridge}" accept`,
    'ether type ip iifname . ether saddr . ip saddr @own4 accept',
    'ether type arp iifname . ether saddr . arp saddr ip @own4 accept',
    ...more,
    'drop',
  ];
}

function advertRules(addresses: readonly string[]): readonly string[] {
  const targets = addresses.map((address) => `0x${(parseAddress(address)?.value ?? 0n).toString(16)}`);
  return [...targets.map((target) => `@th,64,128 ${target} accept`), '@th,64,10 0x3fa accept'];
}
