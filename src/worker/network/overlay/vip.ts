/**
 * Virtual IPs of services. The network's namespace translates the destination of bridged frames
 * (br_netfilter), so backends see the client's own address. New connections go to each active
 * backend in turn; without one they are refused at once. Pure.
 */

import type { NetworkRecord, NetworkState, SelfRecord } from '../../../model/networks/network.ts';
import { listBackends } from '../../../model/networks/network.ts';
import { canonicalAddress, withoutPrefix } from '../../../model/values/ip.ts';
import { hash8 } from '../kernel/names.ts';
import { branchName, type TablePlan } from '../kernel/table.ts';
import type { PortPlan } from './bridge-ports.ts';

export interface VipInput {
  readonly network: NetworkRecord;
  readonly self: SelfRecord;
  readonly state: NetworkState;
  /** The links of this node's containers to the network. */
  readonly ports: readonly PortPlan[];
}

interface VirtualIp {
  readonly address: string;
  readonly backends: readonly string[];
}

export function vipTables(input: VipInput): {
  readonly addresses: readonly string[];
  readonly tables: readonly TablePlan[];
} {
  const all = virtualIps(input);
  const families = new Set(input.network.subnets.map(({ subnet }) => familyOf(subnet)));
  return {
    addresses: all.map(({ address }) => address),
    tables: [...families].map((family) =>
      vipTable(
        family,
        all.filter(({ address }) => familyOf(address) === family),
        input.network,
      ),
    ),
  };
}

function familyOf(address: string): 'ip' | 'ip6' {
  return address.includes(':') ? 'ip6' : 'ip';
}

function virtualIps({ network, self, state, ports }: VipInput): readonly VirtualIp[] {
  const backends = activeAddresses(network.id, self, state, ports);
  const found: VirtualIp[] = [];
  for (const service of state.services.values()) {
    if (service.mode !== 'vip') continue;
    const addresses = service.networks.find(({ networkId }) => networkId === network.id)?.addresses ?? [];
    for (const address of addresses.map(plain)) {
      const own = (backends.get(service.id) ?? []).filter((one) => familyOf(one) === familyOf(address));
      // Round robin starts at the first backend, so rotate the list differently on each node.
      const start = own.length === 0 ? 0 : Number.parseInt(hash8(`${self.nodeId} ${service.id}`), 16) % own.length;
      found.push({ address, backends: [...own.slice(start), ...own.slice(0, start)] });
    }
  }
  return found.toSorted((a, b) => (a.address < b.address ? -1 : 1));
}

/**
 * Lists the backends' addresses by service. Skips unreachable ones, which would black-hole traffic.
 */
function activeAddresses(networkId: string, self: SelfRecord, state: NetworkState, ports: readonly PortPlan[]) {
  const here = new Set(ports.flatMap((port) => port.addresses.map(plain)));
  const found = new Map<string, string[]>();
  const members = [...state.tasks.values()].filter((task) =>
    task.attachments.some((one) => one.networkId === networkId),
  );
  for (const { serviceId, nodeId, attachments } of listBackends(members)) {
    const attachment = attachments.find((one) => one.networkId === networkId);
    if (attachment === undefined) continue;
    const addresses = attachment.addresses.map(plain);
    const reachable = nodeId === self.nodeId ? addresses.every((one) => here.has(one)) : state.peers.has(nodeId);
    if (!reachable) continue;
    found.getOrInsert(serviceId, []).push(...addresses);
  }
  for (const list of found.values()) list.sort();
  return found;
}

function plain(address: string): string {
  return canonicalAddress(withoutPrefix(address));
}

function vipTable(family: 'ip' | 'ip6', all: readonly VirtualIp[], { subnets }: NetworkRecord): TablePlan {
  const type = family === 'ip' ? 'ipv4_addr' : 'ipv6_addr';
  const served = all.filter(({ backends }) => backends.length > 0);
  const refused = all.filter(({ backends }) => backends.length === 0);
  const rules = new Map(served.map(({ address, backends }) => [address, [balance(backends)]]));
  const own = new Set(served.flatMap(({ backends }) => backends));
  return {
    family,
    sets: new Map([
      ['vips', { kind: 'map', type: `type ${type} : verdict;` }],
      ['refused', { kind: 'set', type: `type ${type};` }],
      ['self', { kind: 'set', type: `type ${type} . ${type};` }],
    ]),
    chains: new Map([
      ['c_pre', ['type nat hook prerouting priority dstnat;', `${family} daddr vmap @vips`]],
      [
        'c_in',
        [
          'type filter hook input priority filter;',
          `${family} daddr @refused meta l4proto tcp reject with tcp reset`,
          `${family} daddr @refused reject`,
        ],
      ],
      [
        'c_post',
        [
          'type nat hook postrouting priority srcnat;',
          // Hairpin SNAT: a backend that reaches itself would otherwise reply without passing the
          // NAT.
          ...subnets
            .filter(({ subnet }) => familyOf(subnet) === family)
            .map(
              ({ subnet, gateway }) =>
                `${family} saddr . ${family} daddr @self ${family} saddr ${subnet} snat to ${gateway}`,
            ),
        ],
      ],
    ]),
    branches: new Map([...rules.values()].map((branch) => [branchName(branch), branch])),
    elements: new Map([
      ['vips', new Map([...rules].map(([address, branch]) => [address, `goto ${branchName(branch)}`]))],
      ['refused', new Map(refused.map(({ address }) => [address, '']))],
      ['self', new Map([...own].map((address) => [`${address} . ${address}`, '']))],
    ]),
  };
}

function balance(backends: readonly string[]): string {
  const [only, ...others] = backends;
  if (only !== undefined && others.length === 0) return `dnat to ${only}`;
  const map = backends.map((address, at) => `${at} : ${address}`).join(', ');
  return `dnat to numgen inc mod ${backends.length} map { ${map} }`;
}
