/** Connections to log servers. A failure surfaces in the next call; calls reconnect as needed. */
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { readFile } from 'node:fs/promises';
import { createConnection, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { Clock } from '../../../../lib/clock.ts';
import { ClusterError } from '../../../../lib/errors.ts';
import type { LogAddress, LogTls } from '../../../../model/log-targets.ts';

/**
 * DNS cache lifetime. Docker resolves only at container start, and loses logs if the server moves.
 */
const freshMs = 60_000;
/** An acknowledgement is about 40 bytes. */
const answerBytesMax = 4096;

interface Known {
  readonly address: Promise<string>;
  readonly until: number;
}

/**
 * Caches DNS lookups of log servers. A lookup blocks a libuv pool thread, so all containers share
 * one per name.
 */
export class Addresses {
  readonly #clock: Clock;
  readonly #known = new Map<string, Known>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  of(host: string): Promise<string> {
    if (isIP(host) !== 0) return Promise.resolve(host);
    const now = this.#clock.monotonic();
    const known = this.#known.get(host);
    if (known !== undefined && known.until > now) return known.address;
    const address = lookup(host).then((found) => found.address);
    // Failures are cached too, for one second.
    this.#known.set(host, { address, until: now + freshMs });
    address.catch(() => this.#clock.timer(1_000, () => this.#known.delete(host)));
    return address;
  }
}

export interface Connection {
  write(data: Buffer, signal: AbortSignal): Promise<void>;
  /** Aborts pending operations. The next call reconnects. */
  close(): void;
}

const closed = () => new ClusterError('unavailable', 'the connection was closed');

/** Sends datagrams, which are lost if no server listens. */
export class UdpConnection implements Connection {
  readonly #to: LogAddress;
  readonly #addresses: Addresses;
  #socket: UdpSocket | undefined;

  constructor(to: LogAddress, addresses: Addresses) {
    this.#to = to;
    this.#addresses = addresses;
  }

  async write(data: Buffer, signal: AbortSignal): Promise<void> {
    const address = await this.#addresses.of(this.#to.host);
    signal.throwIfAborted();
    const type = isIP(address) === 6 ? 'udp6' : 'udp4';
    this.#socket ??= createSocket(type)
      .on('error', () => this.close())
      .unref();
    const socket = this.#socket;
    await new Promise<void>((resolve, reject) => {
      socket.send(data, this.#to.port, address, (error) => (error ? reject(error) : resolve()));
    });
  }

  close(): void {
    this.#socket?.close();
    this.#socket = undefined;
  }
}

export interface StreamOptions {
  readonly to: LogAddress;
  readonly tls?: LogTls;
  /** For a server that only reads: it is sent first, and the server may close its own side. */
  readonly header?: string;
  readonly addresses: Addresses;
}

export class StreamConnection implements Connection {
  readonly #options: StreamOptions;
  #socket: Socket | undefined;
  #answers = Buffer.alloc(0);
  #answered = () => {};

  constructor(options: StreamOptions) {
    this.#options = options;
  }

  /** Resolves when the data is in the kernel's send buffer. */
  async write(data: Buffer, signal: AbortSignal): Promise<void> {
    if (this.#socket === undefined) await this.#connect(signal);
    const socket = this.#socket;
    if (socket === undefined) throw closed();
    await new Promise<void>((resolve, reject) => {
      const failed = () => reject(closed());
      socket.once('close', failed);
      socket.write(data, (error) => {
        socket.off('close', failed);
        if (error) reject(error);
        else resolve();
      });
    });
  }

  /** Writes, and resolves once `text` has come back. */
  async exchange(data: Buffer, text: string, signal: AbortSignal): Promise<void> {
    this.#answers = Buffer.alloc(0);
    await this.write(data, signal);
    while (!this.#answers.includes(text)) {
      if (this.#socket === undefined) throw closed();
      await new Promise<void>((resolve) => {
        this.#answered = resolve;
      });
    }
  }

  close(): void {
    this.#socket?.destroy();
    this.#socket = undefined;
    this.#answered();
  }

  async #connect(signal: AbortSignal): Promise<void> {
    const { to, tls, addresses, header } = this.#options;
    const where = to.transport === 'unix' ? { path: to.host } : { host: await addresses.of(to.host), port: to.port };
    const secure = to.transport === 'tls' ? await tlsOptions(to, tls) : undefined;
    signal.throwIfAborted();
    const allowHalfOpen = header !== undefined;
    const socket =
      secure === undefined ? createConnection({ ...where, allowHalfOpen }) : connectTls({ ...where, ...secure });
    this.#socket = socket;
    socket.on('data', (chunk: Buffer) => {
      this.#answers = Buffer.concat([this.#answers, chunk]).subarray(-answerBytesMax);
      this.#answered();
    });
    if (header !== undefined) socket.write(header);
    socket.setKeepAlive(true, freshMs);
    socket.unref();
    await new Promise<void>((resolve, reject) => {
      socket.once(secure === undefined ? 'connect' : 'secureConnect', resolve);
      // After the connect, errors are handled through `close`.
      socket.on('error', reject);
      socket.on('close', () => {
        reject(closed());
        if (this.#socket === socket) this.close();
      });
    });
  }
}

async function tlsOptions(
  { host }: LogAddress,
  { caFile, certFile, keyFile, isUnverified = false }: Partial<LogTls> = {},
) {
  const read = async (path: string | undefined) => (path === undefined ? undefined : readFile(path));
  const [ca, cert, key] = await Promise.all([caFile, certFile, keyFile].map(read));
  return {
    ...(isIP(host) === 0 ? { servername: host } : {}),
    ...{ ca, cert, key, rejectUnauthorized: !isUnverified },
  };
}
