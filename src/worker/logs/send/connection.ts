/** Connections to log servers. A failure surfaces in the next call; calls reconnect as needed. */
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { isIP, type Socket } from 'node:net';
import type { Clock } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import type { LogAddress, LogTls } from '../../../model/values/log-targets.ts';
import { type Lookup, type Outbound, systemLookup } from '../../outbound/outbound.ts';

/**
 * DNS cache lifetime. Docker resolves only at container start, and loses logs if the server moves.
 */
const freshMs = 60_000;
/** An acknowledgement is about 40 bytes. */
const answerBytesMax = 4096;

/**
 * Caches DNS lookups of log servers. A lookup blocks a libuv pool thread, so all containers share
 * one per name.
 */
export function cachedLookup(clock: Clock): Lookup {
  const known = new Map<string, { readonly addresses: ReturnType<Lookup>; readonly until: number }>();
  return (host) => {
    const now = clock.monotonic();
    const before = known.get(host);
    if (before !== undefined && before.until > now) return before.addresses;
    const addresses = systemLookup(host);
    // Failures are cached too, for one second.
    known.set(host, { addresses, until: now + freshMs });
    addresses.catch(() => clock.timer(1_000, () => known.delete(host)));
    return addresses;
  };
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
  readonly #outbound: Outbound;
  #socket: UdpSocket | undefined;

  constructor(to: LogAddress, outbound: Outbound) {
    this.#to = to;
    this.#outbound = outbound;
  }

  async write(data: Buffer, signal: AbortSignal): Promise<void> {
    const addresses = await this.#outbound.addresses(this.#to.host);
    // IPv4 is preferred, because UDP does not tell which address works. Published ports, and most
    // servers, listen on IPv4.
    const address = addresses.find((one) => isIP(one) === 4) ?? addresses[0] ?? '';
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
  /**
   * A text that is sent first, for a server that only reads. Such a server may close its own side.
   */
  readonly header?: string;
  readonly outbound: Outbound;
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
    const { header } = this.#options;
    const socket = await this.#open(signal);
    this.#socket = socket;
    socket.allowHalfOpen = header !== undefined;
    socket.on('data', (chunk: Buffer) => {
      this.#answers = Buffer.concat([this.#answers, chunk]).subarray(-answerBytesMax);
      this.#answered();
    });
    // Errors are handled through `close`.
    socket.on('close', () => this.#socket === socket && this.close());
    if (header !== undefined) socket.write(header);
    socket.setKeepAlive(true, freshMs);
    socket.unref();
  }

  #open(signal: AbortSignal): Promise<Socket> {
    const { to, tls = {}, outbound } = this.#options;
    if (to.transport === 'unix') return outbound.connectLocal(to.host, signal);
    return outbound.connect({ host: to.host, port: to.port, tls: to.transport === 'tls' ? tls : undefined }, signal);
  }
}
