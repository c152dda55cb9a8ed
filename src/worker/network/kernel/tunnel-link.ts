/** What several parts have to know of the WireGuard tunnel. */
import { hash8 } from './names.ts';

export const tunnelPrefix = 'tscw';
/** For `nft`. */
export const tunnelLinks = `"${tunnelPrefix}*"`;

/**
 * Unique on the machine: `wireguard-go` names a socket in /run after it, whatever its namespace.
 */
export function tunnelLink(nodeId: string): string {
  return tunnelPrefix + hash8(nodeId);
}

export function isTunnelLink(name: string): boolean {
  return new RegExp(`^${tunnelPrefix}[0-9a-f]{8}$`).test(name);
}
