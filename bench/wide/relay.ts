/** A socket between a client and the API, which counts what passes. */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { Transform } from 'node:stream';

export interface Traffic {
  readonly requests: number;
  /** The longest chain of requests of which each was sent after the answer to the one before. */
  readonly trips: number;
  /** In both directions, with the headers. */
  readonly bytes: number;
}

/** Without a delay, the first of two requests that are sent together may be answered in between. */
const delayMs = 10;
const requestLine = /^[A-Z]+ \/\S* HTTP\/1\.1\r\n/;

/** Runs `work` while the socket `path` leads to `target`, and returns what has passed. */
export async function countTraffic(path: string, target: string, work: () => Promise<void>): Promise<Traffic> {
  const traffic = { requests: 0, trips: 0, bytes: 0 };
  const sockets: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (client) => {
    const daemon = connect({ path: target, allowHalfOpen: true });
    let trip = 0;
    const requests = new Transform({
      transform(chunk: Buffer, _, pass) {
        traffic.bytes += chunk.length;
        if (!requestLine.test(chunk.toString('latin1'))) return pass(null, chunk);
        traffic.requests++;
        trip = traffic.trips + 1;
        setTimeout(pass, delayMs, null, chunk);
      },
    });
    daemon.on('data', (chunk: Buffer) => {
      traffic.bytes += chunk.length;
      traffic.trips = Math.max(traffic.trips, trip);
    });
    client.on('error', () => daemon.destroy());
    daemon.on('error', () => client.destroy());
    client.pipe(requests).pipe(daemon).pipe(client);
    sockets.push(client, daemon);
  });
  await once(server.listen(path), 'listening');
  try {
    await work();
    return traffic;
  } finally {
    for (const socket of sockets) socket.destroy();
    await once(server.close(), 'close');
  }
}
