/**
 * Names of our kernel objects in the host namespace. They are derived from ids, so a restarted
 * daemon recognises them.
 */
import { addressAt, parseAddress, parseBlock } from '../../../model/values/ip.ts';
import { firstPreference, hash8 } from '../kernel/names.ts';

/** The port of the DNS process, UDP and TCP, on the node's gateway address. */
export const dnsPort = 10_053;
/** The name of the host's end of a gateway link is this prefix and 8 hex digits. */
export const linkPrefix = 'tscg';
/** The host's end of the link of `tscluster doctor`. Firewalls take it for a container's. */
export const probeLink = `${linkPrefix}probe`;
/** The link between nodes that carries published ports. */
export const ingressLink = 'ing0';
/** The comment of rules that we add to other programs' chains. */
export const ruleComment = 'tscluster';

/**
 * A mark is a fixed 12-bit prefix plus the peer's 20-bit offset in the ingress pool. The task's
 * node marks each connection with the peer that forwarded it, and the routing table of the same
 * number sends the replies back there.
 */
export const entryMark = 0x545_00000;
export const entryMarkMask = 0xfff_00000;
const entryIndexMax = 0xf_ffff;
/** Marks a connection for masquerading on the node where it enters the cluster. */
export const masqueradeMark = 0x546_00000;

/**
 * The preferences of our routing rules. Most packets have no mark, and skip the rules of all peers
 * in one step.
 */
export const rulePreference = {
  skip: firstPreference + 6,
  own: firstPreference + 7,
  peers: firstPreference + 8,
  end: firstPreference + 9,
} as const;
/** The preferences that releases up to 0.2.0 used. Their rules came after those of VPNs. */
export const earlierPreferences = [5450, 5451, 5452, 5453];

export function linkName(taskId: string): string {
  return linkPrefix + hash8(taskId);
}

export function isGatewayLink(name: string): boolean {
  return new RegExp(`^${linkPrefix}[0-9a-f]{8}$`).test(name);
}

/** Returns the node's own address on its gateway subnet, which is the first one. */
export function gatewayAddress(gatewaySubnet: string): string {
  const block = parseBlock(gatewaySubnet);
  if (block === undefined) throw new RangeError(`invalid gateway subnet "${gatewaySubnet}"`);
  return addressAt(block, 1n);
}

/**
 * Returns a peer's mark, which is also the number of its routing table. Returns undefined if the
 * peer's address is not in the pool, or if its offset exceeds 20 bits.
 */
export function markOf(ingressAddress: string, ingressPool: string): number | undefined {
  const block = parseBlock(ingressPool);
  const address = parseAddress(ingressAddress);
  if (block === undefined || address === undefined || block.family !== address.family) return undefined;
  const index = address.value - block.base;
  return index > 0n && index < block.size && index <= BigInt(entryIndexMax) ? entryMark + Number(index) : undefined;
}
