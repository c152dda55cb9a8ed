/** Links of containers to an overlay network. Pure. */

import type { NetworkRecord } from '../../../model/networks/network.ts';
import { contains, macOf, parseBlock, withoutPrefix } from '../../../model/values/ip.ts';
import { hash8, nameDevice } from '../kernel/names.ts';
import type { SandboxRecord } from '../parts.ts';
import { portName } from './names.ts';

/** One container's link to the network. */
export interface PortPlan {
  readonly name: string;
  /** The container's namespace, and the interface's name there. */
  readonly netns: string;
  readonly device: string;
  readonly mac: string;
  /** With prefix. */
  readonly addresses: readonly string[];
  /** The network's other subnets, which are on the same link. */
  readonly routes: readonly string[];
  readonly ipv6: boolean;
  /** A hash of the link's configuration. It is set last, so a link without it is incomplete. */
  readonly alias: string;
}

/**
 * Plans a container's link to the network. The list is empty if the container has no address there.
 */
export function portsOf(sandbox: SandboxRecord, network: NetworkRecord): readonly PortPlan[] {
  const index = sandbox.attachments.findIndex(({ networkId }) => networkId === network.id);
  const { addresses } = sandbox.attachments[index] ?? { addresses: [] };
  const [first] = addresses;
  if (first === undefined) return [];
  const port = {
    name: portName(sandbox.taskId, network.id),
    netns: sandbox.netns,
    device: nameDevice(index),
    mac: macOf(withoutPrefix(first)),
    addresses,
    routes: otherSubnets(network, addresses),
    ipv6: addresses.some((address) => address.includes(':')),
  };
  return [{ ...port, alias: `tsc:${hash8(JSON.stringify(port))}` }];
}

function otherSubnets(network: NetworkRecord, addresses: readonly string[]): readonly string[] {
  const families = new Set(addresses.map((address) => address.includes(':')));
  return network.subnets
    .map(({ subnet }) => subnet)
    .filter((subnet) => {
      const block = parseBlock(subnet);
      if (block === undefined || !families.has(subnet.includes(':'))) return false;
      return !addresses.some((address) => contains(block, withoutPrefix(address)));
    });
}
