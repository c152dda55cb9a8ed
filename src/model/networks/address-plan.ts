/**
 * The address plan of a new cluster: the blocks given to `init`, and defaults for the others.
 * Defaults avoid the given blocks and the host's own networks. As far as possible, they also avoid
 * networks that the host has routes to, and the /16 around each of its addresses. Pure.
 */
import { invalid } from '../../lib/errors.ts';
import type { ClusterNetwork } from '../objects.ts';
import { type Block, formatBlock, overlaps, parseBlock } from '../values/ip.ts';
import { defaultClusterNetwork } from './network.ts';

/** A network that this host is on, e.g. `{ name: 'eth0', cidr: '192.168.1.5/24' }`. */
export interface HostNetwork {
  readonly name: string;
  readonly cidr: string;
}

const dataPathPorts = { first: 1024, last: 49_151 } as const;
/** A longer prefix leaves no room for a gateway, a virtual IP and a task. */
const subnetSizeMax = 29;
/**
 * The default where the pools hold as many such subnets as a cluster may have networks. A restart
 * of 100 services takes 300 addresses: their virtual IPs, and those of the old and the new tasks.
 * On a /24, half of the new tasks wait a minute for a freed address.
 */
const roomy = { subnetSize: 22, networks: 10_000 } as const;
const gatewaySubnetSize = 24;
const ingressSizeMax = 30;
const poolsMax = 64;
/** The usual size of a cloud network. Its hosts see their own subnet, and none of the others. */
const cloudNetworkSize = 16;

const addressPoolCandidates = [...defaultClusterNetwork.addressPools, '192.168.0.0/16', '172.16.0.0/13'];
const gatewayPoolCandidates = [
  ...defaultClusterNetwork.gatewayPools,
  '172.28.0.0/14',
  '172.24.0.0/14',
  '192.168.128.0/17',
];
const ingressPoolCandidates = [defaultClusterNetwork.ingressPool, '172.27.0.0/16', '10.254.0.0/16', '192.168.127.0/24'];

type Flag = '--default-addr-pool' | '--gateway-pool' | '--ingress-pool';

interface Asked {
  readonly flag: Flag;
  readonly text: string;
  readonly block: Block;
}

/**
 * Makes the checks of an address plan that need no knowledge of the host. Errors: `invalid`, with
 * Docker's message where one exists.
 */
export function checkAddressPlan(given: Partial<ClusterNetwork>): void {
  askedBlocks(given);
  const { dataPathPort: port = defaultClusterNetwork.dataPathPort } = given;
  if (port < dataPathPorts.first || port > dataPathPorts.last) {
    throw invalid(
      `VXLAN UDP port number is not in valid range (${dataPathPorts.first}-${dataPathPorts.last}): ${port}`,
    );
  }
}

/**
 * Completes the given blocks to a whole address plan. `routes`: networks that the host reaches
 * through a gateway. A given block may overlap them. A default does so only when nothing else is
 * free, because many hosts have a route to all private addresses. Errors: `invalid`, naming the
 * conflicting interface and the flag to set.
 */
export function planAddresses(
  given: Partial<ClusterNetwork>,
  host: readonly HostNetwork[],
  routes: readonly HostNetwork[] = [],
): ClusterNetwork {
  checkAddressPlan(given);
  const asked = askedBlocks(given);
  const taken = host.flatMap(({ name, cidr }) => {
    const block = parseBlock(cidr);
    return block === undefined ? [] : [{ name, block }];
  });
  for (const { flag, text, block } of asked) {
    const clash = taken.find((own) => overlaps(own.block, block));
    if (clash !== undefined) {
      throw invalid(
        `address pool ${text} overlaps ${formatBlock(clash.block)}, which interface ${clash.name} of this host is on: choose another with ${flag}`,
      );
    }
  }
  const subnetSize = given.subnetSize ?? defaultClusterNetwork.subnetSize;
  const avoided = [...taken.map(({ block }) => block), ...asked.map(({ block }) => block)];
  const routed = blocksOf(routes.map(({ cidr }) => cidr));
  const near = blocksOf(host.map(({ cidr }) => cidr.replace(/\d+$/, `${cloudNetworkSize}`)));
  const spared = [[...routed, ...near], routed, near, []];
  const gatewayPools =
    given.gatewayPools?.map(canonical) ??
    freeParts('--gateway-pool', { candidates: gatewayPoolCandidates, avoided, spared, longest: gatewaySubnetSize });
  const gateways = blocksOf(gatewayPools);
  const ingressPool =
    given.ingressPool === undefined ? freeWhole([...avoided, ...gateways], spared) : canonical(given.ingressPool);
  const addressPools =
    given.addressPools?.map(canonical) ??
    freeParts('--default-addr-pool', {
      candidates: addressPoolCandidates,
      avoided,
      spared,
      longest: subnetSize,
    });
  const dataPathPort = given.dataPathPort ?? defaultClusterNetwork.dataPathPort;
  const isRoomy = given.subnetSize === undefined && holdsRoomySubnets(addressPools, [...gatewayPools, ingressPool]);
  return { addressPools, subnetSize: isRoomy ? roomy.subnetSize : subnetSize, dataPathPort, gatewayPools, ingressPool };
}

/** Whether the pools have a roomy subnet for every network, beside the cluster's own blocks. */
function holdsRoomySubnets(pools: readonly string[], own: readonly string[]): boolean {
  const free = blocksOf(pools).flatMap((pool) => without(pool, blocksOf(own), roomy.subnetSize));
  return free.reduce((sum, { prefix }) => sum + Math.floor(2 ** (roomy.subnetSize - prefix)), 0) >= roomy.networks;
}

function askedBlocks(given: Partial<ClusterNetwork>): readonly Asked[] {
  const subnetSize = given.subnetSize ?? defaultClusterNetwork.subnetSize;
  if (subnetSize > subnetSizeMax || subnetSize < 1) throw invalid(`subnet size is out of range: ${subnetSize}`);
  const { addressPools = [], gatewayPools = [], ingressPool } = given;
  if (addressPools.length + gatewayPools.length > poolsMax) throw invalid(`more than ${poolsMax} address pools`);
  const asked = [
    ...addressPools.map((text) => read('--default-addr-pool', text, subnetSize)),
    ...gatewayPools.map((text) => read('--gateway-pool', text, gatewaySubnetSize)),
    ...(ingressPool === undefined ? [] : [read('--ingress-pool', ingressPool, ingressSizeMax)]),
  ];
  for (const [at, one] of asked.entries()) {
    const other = asked.slice(0, at).find((earlier) => overlaps(earlier.block, one.block));
    if (other !== undefined) {
      throw invalid(`address pools overlap: ${other.flag} ${other.text} and ${one.flag} ${one.text}`);
    }
  }
  return asked;
}

/**
 * Parses and checks one pool. `longest`: the prefix length of the subnets that the pool is divided
 * into.
 */
function read(flag: Flag, text: string, longest: number): Asked {
  const block = parseBlock(text);
  if (block === undefined) throw invalid(`invalid base pool ${JSON.stringify(text)}: invalid CIDR address: ${text}`);
  if (block.family !== 4) throw invalid(`invalid base pool ${JSON.stringify(text)}: IPv4 is needed for ${flag}`);
  if (block.prefix > longest) throw invalid(`invalid CIDR: "${text}". Subnet size is too small: ${longest}`);
  return { flag, text, block };
}

interface Search {
  readonly candidates: readonly string[];
  readonly avoided: readonly Block[];
  /**
   * Lists of further blocks to avoid. The search uses the first list that leaves any block free.
   */
  readonly spared: readonly (readonly Block[])[];
  /** The longest usable prefix length. */
  readonly longest: number;
}

/** Returns the free blocks of the first candidate that has any. */
function freeParts(flag: Flag, { candidates, avoided, spared, longest }: Search): readonly string[] {
  for (const blocks of spared) {
    for (const candidate of blocksOf(candidates)) {
      const parts = without(candidate, [...avoided, ...blocks], longest).slice(0, poolsMax);
      if (parts.length > 0) return parts.map(formatBlock);
    }
  }
  throw invalid(`this host is on all networks that addresses could be taken from: name a free one with ${flag}`);
}

function freeWhole(avoided: readonly Block[], spared: Search['spared']): string {
  const candidates = blocksOf(ingressPoolCandidates);
  const isClear = (of: readonly Block[]) => (block: Block) => !of.some((other) => overlaps(block, other));
  const [free] = spared.flatMap((blocks) => candidates.filter(isClear([...avoided, ...blocks])));
  if (free !== undefined) return formatBlock(free);
  throw invalid('this host is on all networks that addresses could be taken from: name a free one with --ingress-pool');
}

/** Subtracts `avoided` from `block`. Returns the remaining blocks in address order. */
function without(block: Block, avoided: readonly Block[], longest: number): readonly Block[] {
  const inside = avoided.filter((other) => overlaps(block, other));
  if (inside.length === 0) return [block];
  if (block.prefix >= longest || inside.some((other) => other.prefix <= block.prefix)) return [];
  const half = { ...block, prefix: block.prefix + 1, size: block.size / 2n };
  const upper = { ...half, base: half.base + half.size };
  return [...without(half, inside, longest), ...without(upper, inside, longest)];
}

/** Clears the host bits. */
function canonical(text: string): string {
  const block = parseBlock(text);
  return block === undefined ? text : formatBlock(block);
}

function blocksOf(texts: readonly string[]): readonly Block[] {
  return texts.flatMap((text) => parseBlock(text) ?? []);
}
