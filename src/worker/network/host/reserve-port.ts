/** Sockets that only keep a port of this host from other programs. */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';
import { ClusterError } from '../../../lib/errors.ts';
import type { HostPort } from '../../../model/values/ports.ts';

export type Release = () => Promise<void>;

export interface ReservedPort {
  readonly port: number;
  readonly release: Release;
}

/**
 * Binds a socket to the port. With `port` 0, the kernel chooses an ephemeral port.
 * Errors: the system's (EADDRINUSE, EADDRNOTAVAIL).
 */
export function reservePort(protocol: string, port: number, host: string): Promise<ReservedPort> {
  return protocol === 'udp' ? bindUdp(port, host) : listenTcp(port, host);
}

/**
 * Replaces each port number 0 with an ephemeral port, as Docker does, avoiding `taken`. The ports
 * are reserved until all are chosen, so no two are the same. Another program may take one
 * afterwards, before it is published.
 */
export async function withNumbers(
  ports: readonly HostPort[],
  taken: readonly HostPort[] = [],
): Promise<readonly HostPort[]> {
  const reserved: ReservedPort[] = [];
  const isTaken = (protocol: HostPort['protocol'], port: number) =>
    taken.some((other) => other.protocol === protocol && other.port === port);
  /**
   * Chooses a free port. It binds all addresses, because a port that is free on all is free on
   * each.
   */
  const choose = async (protocol: HostPort['protocol']): Promise<number> => {
    for (let tries = 0; tries <= taken.length; tries++) {
      const chosen = await reservePort(protocol, 0, '0.0.0.0');
      reserved.push(chosen);
      if (!isTaken(protocol, chosen.port)) return chosen.port;
    }
    throw new ClusterError('exhausted', `this host has no ${protocol} port left to choose`);
  };
  try {
    const filled: HostPort[] = [];
    for (const wanted of ports) {
      filled.push(wanted.port > 0 ? wanted : { ...wanted, port: await choose(wanted.protocol) });
    }
    return filled;
  } finally {
    await Promise.all(reserved.map(({ release }) => release()));
  }
}

function listenTcp(port: number, host: string): Promise<ReservedPort> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', reject);
    server.listen({ port, host, backlog: 1, exclusive: true }, () => {
      server.unref();
      const address = server.address();
      const chosen = address !== null && typeof address === 'object' ? address.port : port;
      resolve({ port: chosen, release: () => new Promise((done) => server.close(() => done())) });
    });
  });
}

function bindUdp(port: number, address: string): Promise<ReservedPort> {
  return new Promise((resolve, reject) => {
    const socket = createSocket('udp4');
    socket.once('error', reject);
    socket.bind({ port, address, exclusive: true }, () => {
      socket.unref();
      const { port: chosen } = socket.address();
      resolve({ port: chosen, release: () => new Promise((done) => socket.close(() => done())) });
    });
  });
}
