/**
 * Warns of `dns` servers that only a container could reach. Docker asks them from inside the
 * container, and a node of ours from the host. Pure.
 */

import { printable } from '../lib/text.ts';
import type { IpamConfig } from '../model/spec.ts';
import { addressAt, contains, parseBlock, rangeOf } from '../model/values/ip.ts';
import { hostNetwork } from './attachments.ts';
import type { Notice } from './deploy/notices.ts';
import type { ServiceEntry, StackFile } from './file/document.ts';

interface AddressedNetwork {
  readonly Name: string;
  readonly IPAM?: { readonly Config?: readonly IpamConfig[] } | null;
}

const cause = 'a node passes queries on from the host, not from the container';
const remedy = "publish that server's port 53, and write the address of a node";

export function warnOfLoopbackServers({ dns = [] }: Pick<ServiceEntry, 'dns'>): string[] {
  return dns
    .filter((server) => rangeOf(server) === 'loopback')
    .map((server) => `dns ${server} is never asked, since ${cause}: remove it, or ${remedy}`);
}

/** Warns of the servers at an address that one of `networks` gives to its containers. */
export function warnOfClusterServers(file: StackFile, networks: readonly AddressedNetwork[]): Notice[] {
  return Object.entries(file.services).flatMap(([key, entry]) =>
    (hostNetwork(entry, file) === undefined ? (entry.dns ?? []) : []).flatMap((server) => {
      const text = describeClusterServer(server, networks);
      if (text === undefined) return [];
      return { kind: 'unreachable-dns', text: printable(`services.${key}: ${text}`), services: [key] };
    }),
  );
}

/** Returns the warning for one server, if one of `networks` may give its address to a container. */
export function describeClusterServer(server: string, networks: readonly AddressedNetwork[]): string | undefined {
  const network = networks.find((one) => mayAllocate(one, server));
  return (
    network &&
    `dns ${server} is in the network ${network.Name}, whose containers may get no query, since ${cause}. If the server is one of them, ${remedy}`
  );
}

/**
 * Whether a container of the network may get the address. On a LAN, the host does reach the router
 * and the other addresses that no container gets.
 */
function mayAllocate({ IPAM }: AddressedNetwork, address: string): boolean {
  return (IPAM?.Config ?? []).some(({ Subnet = '', IPRange, Gateway, AuxiliaryAddresses }) => {
    const block = parseBlock(IPRange || Subnet);
    const subnet = parseBlock(Subnet);
    const gateway = Gateway || (subnet && addressAt(subnet, 1n));
    const reserved = [gateway, ...Object.values(AuxiliaryAddresses ?? {})];
    return block !== undefined && contains(block, address) && !reserved.includes(address);
  });
}
