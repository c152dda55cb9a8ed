/**
 * Whether node certificates use this host name. With such a name, a node and an API could
 * impersonate each other.
 */
export function isNodeName(host: string): boolean {
  return /^swarm-(manager|worker|ca)$/i.test(host);
}
