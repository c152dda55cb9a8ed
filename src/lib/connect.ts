/** The steps that open a connection: TCP to one of several addresses, a proxy's tunnel, TLS. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { unescape as percentDecoded } from 'node:querystring';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import type { Cancel, Clock } from './clock.ts';
import { defined } from './defined.ts';

/** RFC 8305's delay between attempts. */
const headStartMs = 250;
const addressesMax = 16;

/**
 * Connects to the first address that accepts. Tries the addresses in turn, and keeps earlier
 * attempts open meanwhile. Node.js itself gives up each attempt after 250 ms, and so never reaches
 * a host that is further away.
 */
export function connectToAny(
  clock: Clock,
  addresses: readonly string[],
  open: (address: string) => Socket,
  signal: AbortSignal,
): Promise<Socket> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const waiting = alternating(addresses).slice(0, addressesMax);
    const attempts = new Set<Socket>();
    const errors: Error[] = [];
    let cancel: Cancel = () => {};
    const end = (settle: () => void) => {
      cancel();
      signal.removeEventListener('abort', onAbort);
      for (const socket of attempts) socket.destroy();
      attempts.clear();
      settle();
    };
    const onAbort = () => end(() => reject(signal.reason));
    const next = () => {
      cancel();
      const address = waiting.shift();
      if (address === undefined) {
        const reasons = errors.map(({ message }) => message).join('; ');
        if (attempts.size === 0) end(() => reject(new Error(reasons, { cause: errors[0] })));
        return;
      }
      const socket = open(address);
      attempts.add(socket);
      socket.on('error', (error) => {
        if (!attempts.delete(socket)) return;
        errors.push(error);
        next();
      });
      socket.once('connect', () => attempts.delete(socket) && end(() => resolve(socket)));
      cancel = clock.timer(headStartMs, next);
    };
    signal.addEventListener('abort', onAbort);
    next();
  });
}

/**
 * Orders the addresses so that IPv4 and IPv6 take turns. A family that does not work then costs
 * only one delay.
 */
function alternating(addresses: readonly string[]): string[] {
  const family = isIP(addresses[0] ?? '');
  const first = addresses.filter((address) => isIP(address) === family);
  const second = addresses.filter((address) => isIP(address) !== family);
  return addresses.flatMap((_, at) => [first[at], second[at]]).filter((address) => address !== undefined);
}

/** Makes the value of an `Authorization` header from the user and password in a URL. */
export function basicOf({ username, password }: URL): string | undefined {
  if (username + password === '') return undefined;
  return `Basic ${Buffer.from(percentDecoded(`${username}:${password}`)).toString('base64')}`;
}

export function makeProxyHeaders(proxy: URL | undefined): Readonly<Record<string, string>> {
  return defined({ 'Proxy-Authorization': proxy === undefined ? undefined : basicOf(proxy) });
}

/** Asks the proxy at the other end of `socket` for a tunnel to `HOST:PORT`. */
export function tunnel(
  socket: Socket,
  to: string,
  headers: Readonly<Record<string, string>>,
  signal: AbortSignal,
): Promise<Socket> {
  return orDestroy(socket, async () => {
    const options = { method: 'CONNECT', path: to, headers: { ...headers, Host: to, Connection: 'keep-alive' } };
    const asked = request({ ...options, createConnection: () => socket }).end();
    asked.on('error', () => {}); // after an abort, nothing else listens
    const [{ statusCode = 0, statusMessage }] = (await once(asked, 'connect', { signal })) as [IncomingMessage];
    if (statusCode < 200 || statusCode > 299) throw new Error(`answered ${statusCode} ${statusMessage}`);
    return socket;
  });
}

export function startTls(
  socket: Socket,
  host: string,
  options: ConnectionOptions,
  signal: AbortSignal,
): Promise<Socket> {
  const secure = connectTls({ ...options, socket, host, ...(isIP(host) === 0 ? { servername: host } : {}) });
  return awaitEvent(secure, 'secureConnect', signal);
}

/** Resolves with the socket after the event. At an error or an abort, it destroys the socket. */
export function awaitEvent(socket: Socket, event: 'connect' | 'secureConnect', signal: AbortSignal): Promise<Socket> {
  socket.on('error', () => {}); // the socket's next user may not listen yet
  return orDestroy(socket, () => once(socket, event, { signal }).then(() => socket));
}

async function orDestroy(socket: Socket, work: () => Promise<Socket>): Promise<Socket> {
  try {
    return await work();
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
