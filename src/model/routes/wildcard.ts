/**
 * How a wildcard proves its domain to the CA (DNS-01). The user delegates one name to the proxies,
 * and they answer for it. See design/certificates.md. Pure.
 */
import type { Route } from './route.ts';

export const challengePort = 53;

/** Tells a proxy to answer for a wildcard's challenge name. */
export interface DnsChallenge {
  /** The text that the CA expects. Absent: no order has asked for one yet. */
  readonly value?: string;
}

export function isWildcard(host: string): boolean {
  return host.startsWith('*.');
}

/** Whether the route is a wildcard whose certificate comes from the CA. */
export function isOrderedWildcard({ host, tls }: Pick<Route, 'host' | 'tls'>): boolean {
  return tls === 'auto' && isWildcard(host);
}

/** Returns the domain below which a wildcard matches. Any other host stays as it is. */
export function stripWildcard(host: string): string {
  return isWildcard(host) ? host.slice(2) : host;
}

/** Returns the name whose TXT record the CA reads. */
export function formatChallengeName(host: string): string {
  return `_acme-challenge.${stripWildcard(host)}`;
}

/** Returns the proxies' name as name servers. The wildcard's own address record covers it. */
export function formatServerName(host: string): string {
  return `acme.${stripWildcard(host)}`;
}

/** Returns the record that the user has to add, as a line of a zone file. */
export function formatDelegation(host: string): string {
  return `${formatChallengeName(host)}. NS ${formatServerName(host)}.`;
}

/**
 * Returns a name by which the leader tests the delegation. Each test has its own number, because a
 * resolver remembers for hours that a name was missing.
 */
export function formatTrialName(host: string, number: number): string {
  return `tscluster-${number}.${formatChallengeName(host)}`;
}

/** Returns the challenge name above a trial name, or undefined if the name is no trial name. */
export function readTrialName(name: string): string | undefined {
  return /^tscluster-\d{1,10}\.(.+)$/.exec(name)?.[1];
}
