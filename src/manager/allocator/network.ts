/** Chooses a network's subnets and VXLAN id. It reads the pools but reserves nothing. */

import type { ClusterNetwork, Network, NetworkAllocation, NetworkSubnet } from '../../model/objects.ts';
import type { IpamConfig, NetworkSpec } from '../../model/spec.ts';
import { addressAt, type Block, formatBlock, parseBlock } from '../../model/values/ip.ts';
import { sharedSubnetOption, vxlanIdOption } from '../../model/values/network-options.ts';
import type { NetworkPool } from './network-pool.ts';

export interface NetworkPools {
  readonly networks: NetworkPool;
  nameOf(networkId: string): string;
}

/** Returns the allocation, or why there is none. */
export function decideNetwork(
  { id, spec }: Pick<Network, 'id' | 'spec'>,
  config: ClusterNetwork,
  pools: NetworkPools,
): NetworkAllocation | string {
  const vni = decideVni(spec, pools);
  if (typeof vni === 'string') return vni;
  const chosen = chosenSubnets(spec, pools);
  if (typeof chosen === 'string') return chosen;
  const subnets = [...chosen];
  if (!subnets.some(({ subnet }) => isFamily(subnet, 4))) {
    const block = cut(config, pools);
    if (block === undefined) {
      const sizes = `/${config.subnetSize} of ${config.addressPools.join(', ')}`;
      return `address pools are exhausted (every ${sizes} is in use): remove networks, give the network a subnet of its own, or add a pool`;
    }
    subnets.unshift(plain(block));
  }
  if (spec.EnableIPv6 === true && !subnets.some(({ subnet }) => isFamily(subnet, 6))) {
    subnets.push(plain(uniqueLocal(id, pools)));
  }
  return { vni, subnets: sorted(subnets) };
}

function decideVni({ Driver, Options }: NetworkSpec, pools: NetworkPools): number | string {
  if (Driver !== 'overlay') return 0;
  const wanted = Number(Options?.[vxlanIdOption] ?? 0);
  if (wanted !== 0)
    return pools.networks.isVniTaken(wanted) ? `VXLAN id ${wanted} is in use by another network` : wanted;
  return pools.networks.nextVni() ?? 'all VXLAN ids are in use: remove networks';
}

function chosenSubnets(spec: NetworkSpec, pools: NetworkPools): readonly NetworkSubnet[] | string {
  const subnets: NetworkSubnet[] = [];
  const isShared = spec.Options?.[sharedSubnetOption] === 'true';
  for (const config of spec.IPAM?.Config ?? []) {
    const block = parseBlock(config.Subnet ?? '');
    if (block === undefined) return `invalid subnet "${config.Subnet ?? ''}"`;
    const other = isShared ? undefined : pools.networks.subnets.overlapping(block);
    if (other !== undefined) return `subnet ${formatBlock(block)} overlaps with one of network ${pools.nameOf(other)}`;
    subnets.push(asked(block, config));
  }
  return subnets;
}

function asked(block: Block, { Gateway, IPRange, AuxiliaryAddresses }: IpamConfig): NetworkSubnet {
  const reserved = Object.values(AuxiliaryAddresses ?? {});
  return {
    ...plain(block),
    ...(Gateway ? { gateway: Gateway } : {}),
    ...(IPRange ? { range: IPRange } : {}),
    ...(reserved.length === 0 ? {} : { reserved }),
  };
}

function plain(block: Block): NetworkSubnet {
  return { subnet: formatBlock(block), gateway: addressAt(block, 1n) };
}

function cut(config: ClusterNetwork, { networks: { subnets } }: NetworkPools): Block | undefined {
  const reserved = reservedBlocks(config);
  for (const text of config.addressPools) {
    const pool = parseBlock(text);
    const size = Math.max(config.subnetSize, pool?.prefix ?? 0);
    const block = pool === undefined ? undefined : subnets.firstFree(pool, size, reserved);
    if (block !== undefined) return block;
  }
  return undefined;
}

/** Lists the address blocks that the cluster itself uses. */
function reservedBlocks({ gatewayPools, ingressPool }: ClusterNetwork): readonly Block[] {
  return [...gatewayPools, ingressPool].map(parseBlock).filter((block) => block !== undefined);
}

/**
 * Derives a /64 of the unique local addresses (RFC 4193) from the network's id. If that block is in
 * use, returns the next free one.
 */
function uniqueLocal(id: string, { networks: { subnets } }: NetworkPools): Block {
  const size = 1n << 64n;
  let hash = 0xcbf29ce484222325n;
  for (const character of id) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(character.codePointAt(0) ?? 0)) * 0x100000001b3n);
  }
  for (let step = 0n; ; step++) {
    const bits = BigInt.asUintN(56, (hash >> 4n) + step);
    const block: Block = { family: 6, base: ((0xfdn << 56n) | bits) << 64n, prefix: 64, size };
    if (subnets.overlapping(block) === undefined) return block;
  }
}

function sorted(subnets: readonly NetworkSubnet[]): readonly NetworkSubnet[] {
  return [
    ...subnets.filter(({ subnet }) => isFamily(subnet, 4)),
    ...subnets.filter(({ subnet }) => isFamily(subnet, 6)),
  ];
}

function isFamily(subnet: string, family: 4 | 6): boolean {
  return parseBlock(subnet)?.family === family;
}
