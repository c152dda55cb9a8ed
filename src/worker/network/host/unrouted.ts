/**
 * Keeps a host from routing between its own networks. A node has to turn forwarding on, and the
 * kernel would then pass a neighbour's packets from any link to any other.
 */
import { isMissing, type Kernel } from '../kernel/kernel.ts';
import { tableName } from '../kernel/names.ts';
import { entries, type Fields, field, type TablePlan, type TableView } from '../kernel/table.ts';
import { linkPrefix } from './names.ts';

const chainName = 'unrouted';

/**
 * The kinds of link by which a host reaches its networks, besides hardware, which has no kind.
 * Bridges and tunnels are left out: Docker and VPNs that start later route over them.
 */
const hostKinds = '{ "bond", "dsa", "ipvlan", "macvlan", "team", "veth", "vlan" }';

export const unroutedChains: TablePlan['chains'] = new Map([
  [
    chainName,
    [
      'type filter hook forward priority filter;',
      'ct state established,related accept',
      'ct status dnat accept',
      `iifname "${linkPrefix}*" accept`,
      `oifname "${linkPrefix}*" accept`,
      // Neither rule matches a link without a kind.
      `meta iifkind != ${hostKinds} accept`,
      `meta oifkind != ${hostKinds} accept`,
      'counter drop',
    ],
  ],
]);

/**
 * Whether the host would forward nothing without this node. The chain itself records that for the
 * next daemon, which finds forwarding on.
 */
export async function wasUnrouted(kernel: Kernel, view: TableView | undefined): Promise<boolean> {
  return view?.rules.has(chainName) === true || (await kernel.setting('ipv4/ip_forward')) === '0';
}

/** Counts the packets that the chain has dropped since the table was last written whole. */
export async function countUnrouted(kernel: Kernel): Promise<number> {
  let listing: string;
  try {
    listing = await kernel.read('nft', ['-j', 'list', 'chain', 'ip', tableName, chainName]);
  } catch (error) {
    if (isMissing(error)) return 0;
    throw error;
  }
  const drop = field(entries(listing).at(-1) ?? {}, 'rule');
  const [first = {}] = (drop?.['expr'] ?? []) as readonly Fields[];
  return Number(field(first, 'counter')?.['packets'] ?? 0);
}
