/** What marks a thing in the kernel as ours, in every namespace. */
import { createHash } from 'node:crypto';

/** Our table in each nftables family. */
export const tableName = 'tsc';
/** Our routes have this `protocol`. The kernel reserves no number for us. */
export const routeProtocol = '116';
/**
 * The protocols by which we recognise our routes. Earlier versions used 84, which has since become
 * OVN's.
 */
export const routeProtocols = [routeProtocol, '84'];
/**
 * The protocol of our routing rules, which is `kernel`. When systemd-networkd starts, it deletes
 * the routing rules of all other protocols.
 */
export const ruleProtocol = '2';
/**
 * The protocols by which we recognise our rules. Earlier versions gave rules the protocol of their
 * routes.
 */
export const ruleProtocols = [ruleProtocol, ...routeProtocols];
/** Our addresses on a loopback device have this label. */
export const loopbackLabel = 'lo:tsc';

/**
 * Hashes a text to 8 hex digits, which is short enough for the 15 characters that the kernel allows
 * in names.
 */
export function hash8(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 8);
}

/**
 * Our routing rules have the ten preferences from this one on. They come before those of VPNs, of
 * which NetBird's are the earliest (100 or 105). The room before them is for rules that name no
 * preference: the kernel puts those first, and at 0 it would reverse their order.
 */
export const firstPreference = 80;
export const preferenceAfterOurs = firstPreference + 10;

/** Names a link in a container as Swarm does: the networks' links first, and then the gateway's. */
export function nameDevice(position: number): string {
  return `eth${position}`;
}
