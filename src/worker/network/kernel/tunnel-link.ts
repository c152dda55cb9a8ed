/** What several parts have to know of the WireGuard tunnel. */
import { hash8 } from './names.ts';

export const tunnelPrefix = 'tscw';
/** Matches the tunnel's link in a rule of `nft`. */
export const tunnelLinks = `"${tunnelPrefix}*"`;

/**
 * Returns the name of the node's tunnel link. The name must be unique on the machine, because
 * `wireguard-go` names a socket in /run after it, whatever the link's namespace.
 */
export function tunnelLink(nodeId: string): string {
  return tunnelPrefix + hash8(nodeId);
}

export function isTunnelLink(name: string): boolean {
  return new RegExp(`^${tunnelPrefix}[0-9a-f]{8}$`).test(name);
}
