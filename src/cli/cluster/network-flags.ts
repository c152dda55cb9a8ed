/** The flags for a new cluster's pools and port, which `init` and `install` share. */
import { type Command, Option } from 'commander';
import type { InitBody } from '../../client/index.ts';
import { defined } from '../../lib/defined.ts';
import type { ClusterNetwork } from '../../model/objects.ts';
import { collectList, uint } from '../options.ts';

export interface NetworkFlags {
  readonly dataPathPort?: number;
  readonly defaultAddrPool?: readonly string[];
  readonly defaultAddrPoolMaskLength?: number;
  readonly gatewayPool?: readonly string[];
  readonly ingressPool?: string;
  readonly takeDataPathPort?: boolean;
}

export function takePortOption(): Option {
  return new Option('--take-data-path-port', "Go on although that cuts another program's VXLAN, such as Swarm's");
}

export function addNetworkFlags(command: Command): void {
  command
    .option('--data-path-port <port>', 'Port number to use for data path traffic (1024 - 49151, default 4789)', uint)
    .option('--default-addr-pool <cidr>', 'Default address pool in CIDR format (default 10.0.0.0/8)', collectList)
    .option(
      '--default-addr-pool-mask-length <bits>',
      'Default address pool subnet mask length (default 22, or 24 in small pools)',
      uint,
    )
    .option(
      '--gateway-pool <cidr>',
      'Pool for the links between containers and their node, one /24 per node (default 10.248.0.0/14)',
      collectList,
    )
    .option(
      '--ingress-pool <cidr>',
      'Pool for the network that carries published ports between nodes (default 10.255.0.0/16)',
    )
    .addOption(takePortOption());
}

/** Returns the part of the address plan that the user chose. Zero and empty mean the default. */
export function readNetworkFlags(flags: NetworkFlags): Partial<ClusterNetwork> {
  return defined({
    dataPathPort: flags.dataPathPort || undefined,
    addressPools: flags.defaultAddrPool,
    subnetSize: flags.defaultAddrPoolMaskLength || undefined,
    gatewayPools: flags.gatewayPool,
    ingressPool: flags.ingressPool || undefined,
  });
}

export function buildNetworkBody(
  flags: NetworkFlags,
  dataPath: string | undefined,
): Pick<InitBody, 'DataPathPort' | 'DefaultAddrPool' | 'SubnetSize' | 'TsCluster'> {
  const TsCluster = defined({
    GatewayPools: flags.gatewayPool,
    IngressPool: flags.ingressPool,
    DataPath: dataPath,
    TakeDataPathPort: flags.takeDataPathPort,
  });
  return {
    DataPathPort: flags.dataPathPort ?? 0,
    DefaultAddrPool: flags.defaultAddrPool ?? [],
    SubnetSize: flags.defaultAddrPoolMaskLength ?? 0,
    ...(Object.keys(TsCluster).length > 0 && { TsCluster }),
  };
}
