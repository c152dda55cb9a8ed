/** Facts about this machine. */
import { createServer, isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { ClusterError } from '../../lib/errors.ts';
import type { HostNetwork } from '../../model/networks/address-plan.ts';
import { parseBlock } from '../../model/values/ip.ts';
import { ingressLink, linkPrefix } from '../../worker/network/host/names.ts';
import { isTunnelLink } from '../../worker/network/kernel/tunnel-link.ts';
import { run } from '../../worker/system/run.ts';

/** Whether this daemon or an earlier one made the link itself. */
function isOwnLink(name: string): boolean {
  return (
    name === ingressLink ||
    isTunnelLink(name) ||
    (name.startsWith(linkPrefix) && /^[0-9a-f]{8}$/.test(name.slice(linkPrefix.length)))
  );
}

export interface HostAddress {
  /** The name of the interface. */
  readonly name: string;
  readonly address: string;
  /** The address with its network's prefix length. */
  readonly cidr: string;
}

/** Lists the addresses of this host's interfaces that are up, without IPv6's link-local ones. */
export function interfaceAddresses(): readonly HostAddress[] {
  return Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses
      .filter(({ scopeid = 0 }) => scopeid === 0 && !isOwnLink(name))
      .map(({ address, cidr }) => ({ name, address, cidr: cidr ?? `${address}/32` })),
  );
}

/** Whether other hosts may reach this host at the address. */
export function isReachable({ name }: HostAddress): boolean {
  return name.split(':')[0] !== 'lo';
}

/** Lists the IPv4 addresses of this host that others may reach. */
export function hostAddresses(): readonly HostAddress[] {
  return interfaceAddresses().filter((one) => isReachable(one) && isIP(one.address) === 4);
}

/** Lists the addresses of both families that others may reach this host at. */
export function ownAddresses(): readonly string[] {
  return interfaceAddresses()
    .filter(isReachable)
    .map(({ address }) => address);
}

/** A larger routing table, such as an Internet router's, is not read. */
const routesBytesMax = 1024 ** 2;
const routesTimeoutMs = 5000;
/**
 * Routes with a shorter prefix than this are ignored. Some VPNs split the default route into a few
 * wide prefixes. No private network is wider than /8.
 */
const partOfWorldMin = 8;

/** Lists the networks to which this host has IPv4 routes. Fails if `ip` fails. */
export async function hostRoutes(): Promise<readonly HostNetwork[]> {
  const output = await run('ip', ['-4', '-j', 'route', 'show', 'table', 'main'], { limitMs: routesTimeoutMs });
  if (output.length > routesBytesMax) throw new ClusterError('exhausted', `${output.length} bytes of routes`);
  return routesOf(output, isOwnLink);
}

/** Parses the output of `ip -j route`. */
export function routesOf(output: string, isOwn: (link: string) => boolean): readonly HostNetwork[] {
  return listOf(output).flatMap((route): readonly HostNetwork[] => {
    const { type = 'unicast', dst, dev, nexthops } = Object(route) as Readonly<Record<string, unknown>>;
    const name = dev ?? (Object(Array.isArray(nexthops) ? nexthops[0] : undefined) as { readonly dev?: unknown }).dev;
    if (type !== 'unicast' || typeof dst !== 'string' || typeof name !== 'string' || isOwn(name)) return [];
    const cidr = dst.includes('/') ? dst : `${dst}/32`;
    const block = parseBlock(cidr);
    return block === undefined || block.family !== 4 || block.prefix < partOfWorldMin ? [] : [{ name, cidr }];
  });
}

function listOf(output: string): readonly unknown[] {
  try {
    const list: unknown = JSON.parse(output);
    return Array.isArray(list) ? list : [];
  } catch {
    return [];
  }
}

/** Completes `host`, `:port`, `host:port` or an empty string to the address that gRPC binds to. */
export function listenAddress(listen: string): string {
  return joinAddress(hostOf(listen) || '0.0.0.0', portOf(listen) ?? 2377);
}

/** Completes a remote `host` or `host:port` with the default port. Errors: `invalid`. */
export function remoteAddress(remote: string): string {
  const host = hostOf(remote);
  if (host === '' || /[\s/]/.test(remote))
    throw new ClusterError('invalid', `invalid remote address ${JSON.stringify(remote)}: expected HOST:PORT`);
  return joinAddress(host, portOf(remote) ?? 2377);
}

/**
 * Checks that `addr` is free. Errors: `failed_precondition` when no program can listen on `addr`.
 */
export function assertFree(addr: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', (cause) =>
      reject(new ClusterError('failed_precondition', `Cannot listen on ${addr}: ${cause.message}`, { cause })),
    );
    server.listen({ host: hostOf(addr), port: portOf(addr) ?? 0 }, () => server.close(() => resolve()));
  });
}

export function hostOf(addr: string): string {
  return isIP(addr) === 6 ? addr : addr.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
}

export function portOf(addr: string): number | undefined {
  const match = /:(\d+)$/.exec(addr);
  return match === null || isIP(addr) === 6 ? undefined : Number(match[1]);
}

export function joinAddress(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}
