/**
 * Ends the sockets of connections that the kernel no longer tracks. A client that only waits, as in
 * a watch or a subscription, would otherwise never learn of it. Pure.
 */
import { canonicalAddress } from '../../../model/values/ip.ts';

/**
 * The most sockets in the filter of one run of `ss`. The kernel takes a filter of at most 64 kB.
 */
const socketsPerRun = 200;
const established = / ESTABLISHED src=([\da-f.:]+) dst=([\da-f.:]+) sport=(\d+) dport=(\d+) /g;

export interface Reset {
  /** The address of the container that has the sockets. */
  readonly client: string;
  /** Arguments of `ss`. */
  readonly args: readonly string[];
}

/**
 * Returns the runs of `ss` that end the sockets of deleted connections. `deleted` is what
 * `conntrack -D` printed.
 */
export function resetsOf(deleted: string): readonly Reset[] {
  const filters = new Map<string, string[]>();
  for (const [, from = '', to = '', fromPort, toPort] of deleted.matchAll(established)) {
    const client = canonicalAddress(from);
    filters
      .getOrInsert(client, [])
      .push(`( sport = :${fromPort} and dst ${to.includes(':') ? `[${to}]` : to}:${toPort} )`);
  }
  const resets: Reset[] = [];
  for (const [client, sockets] of filters) {
    for (let at = 0; at < sockets.length; at += socketsPerRun) {
      const filter = sockets.slice(at, at + socketsPerRun).join(' or ');
      resets.push({ client, args: ['--kill', '--tcp', '--numeric', 'state', 'established', filter] });
    }
  }
  return resets;
}
