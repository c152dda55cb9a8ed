/**
 * The DNS server: one address, UDP and TCP. The source address identifies the container, which
 * cannot spoof it. No input crashes the server or makes it exceed its memory bounds.
 */
import { createSocket, type RemoteInfo, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import type { Cancel, Clock } from '../../../lib/clock.ts';
import type { Log } from '../../../lib/log.ts';
import type { Random } from '../../../lib/random.ts';
import type { Forwarder } from './forward.ts';
import {
  messageBytesMax,
  type Query,
  queryBytesMax,
  type Rcode,
  rcode,
  readQuery,
  withLength,
  writeRefusal,
  writeReply,
} from './message.ts';
import { resolve } from './resolve.ts';
import type { Zone } from './zone.ts';

export const tcpLimits = {
  connections: 512,
  perAsker: 32,
  /** The most open queries of one connection. More are read when there is room. */
  pipelined: 16,
  idleMs: 10_000,
  /** The most response bytes buffered for a client that does not read. */
  unreadBytes: 256 * 1024,
} as const;

export interface ServerOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Shuffles the addresses of an answer. */
  readonly random: Random;
  readonly forwarder: Forwarder;
  /** The current zone. */
  readonly zone: () => Zone;
}

type Transport = 'udp' | 'tcp';

export class NameServer {
  readonly #options: ServerOptions;
  readonly #udp: UdpSocket;
  readonly #tcp: Server;
  readonly #connections = new Map<Socket, string>();
  #closed = false;

  private constructor(options: ServerOptions, family: 4 | 6) {
    this.#options = options;
    this.#udp = createSocket({ type: family === 4 ? 'udp4' : 'udp6' });
    this.#tcp = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
    this.#tcp.maxConnections = tcpLimits.connections;
  }

  /**
   * Starts a server on the address, or rejects with the system's error. With port 0, it takes a
   * free port for both protocols.
   */
  static async listen(options: ServerOptions, address: string, port: number): Promise<NameServer> {
    const server = new NameServer(options, address.includes(':') ? 6 : 4);
    try {
      await server.#bind(address, port);
      return server;
    } catch (error) {
      await server.close();
      throw error;
    }
  }

  get port(): number {
    return this.#udp.address().port;
  }

  async #bind(address: string, port: number): Promise<void> {
    this.#udp.bind({ address, port });
    await once(this.#udp, 'listening');
    this.#tcp.listen({ host: address, port: this.port });
    await once(this.#tcp, 'listening');
    const onError = (error: Error) => this.#options.log.warn('a socket of the name server', { error });
    this.#udp.on('error', onError);
    this.#tcp.on('error', onError);
    this.#udp.on('message', (packet, from) => this.#onPacket(packet, from));
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    for (const socket of this.#connections.keys()) socket.destroy();
    await Promise.all([
      new Promise<void>((done) => {
        this.#udp.close(() => done());
      }),
      new Promise<void>((done) => {
        this.#tcp.close(() => done());
      }),
    ]);
  }

  #onPacket(packet: Buffer, from: RemoteInfo): void {
    const answer = this.#answer(packet, from.address, 'udp');
    if (answer === undefined) return;
    const send = (reply: Buffer | undefined) => {
      // Ignore send errors: the client may be gone.
      if (reply !== undefined && !this.#closed) this.#udp.send(reply, from.port, from.address, () => {});
    };
    if (answer instanceof Promise) void answer.then(send);
    else send(answer);
  }

  /** Returns the answer to a packet, or undefined if the packet gets none. Never rejects. */
  #answer(packet: Buffer, source: string, transport: Transport): Buffer | Promise<Buffer> | undefined {
    const { random, zone } = this.#options;
    const query = readQuery(packet);
    if ('refuse' in query) return query.refuse === 'drop' ? undefined : writeRefusal(packet, query.refuse);
    const bytesMax = transport === 'udp' ? query.udpBytes : messageBytesMax;
    const asker = zone().asker(source);
    if (asker === undefined) return writeReply(query, { rcode: rcode.refused }, bytesMax);
    const reply = resolve(zone(), asker, query, random);
    if (reply !== 'forward') return writeReply(query, reply, bytesMax);
    if (asker.internal) return failed(query, rcode.failure);
    const { resolvers } = asker;
    const forwarded = this.#options.forwarder.forward({ asker: source, resolvers, packet, query, transport });
    return forwarded.then((answer) => answer ?? failed(query, rcode.failure));
  }

  #accept(socket: Socket): void {
    const source = socket.remoteAddress ?? '';
    const own = [...this.#connections.values()].filter((address) => address === source).length;
    if (own >= tcpLimits.perAsker) return void socket.destroy();
    this.#connections.set(socket, source);
    const stream = new Stream(socket, this.#options.clock, (packet) => this.#answer(packet, source, 'tcp'));
    socket.on('error', () => {});
    socket.on('close', () => {
      this.#connections.delete(socket);
      stream.end();
    });
  }
}

/**
 * One TCP connection. Answers are sent as soon as they are ready, not in the order of the
 * questions.
 */
class Stream {
  readonly #socket: Socket;
  readonly #clock: Clock;
  readonly #answer: (packet: Buffer) => Buffer | Promise<Buffer> | undefined;
  #received: Buffer = Buffer.alloc(0);
  #underWay = 0;
  /** The client has half-closed the connection, and may still wait for answers. */
  #ended = false;
  #cancelIdle: Cancel = () => {};

  constructor(socket: Socket, clock: Clock, answer: (packet: Buffer) => Buffer | Promise<Buffer> | undefined) {
    this.#socket = socket;
    this.#clock = clock;
    this.#answer = answer;
    this.#waitForMore();
    socket.on('data', (chunk: Buffer) => {
      this.#received = this.#received.length === 0 ? chunk : Buffer.concat([this.#received, chunk]);
      this.#read();
    });
    socket.on('end', () => {
      this.#ended = true;
      this.#endWhenDone();
    });
  }

  end(): void {
    this.#cancelIdle();
  }

  #read(): void {
    while (this.#underWay < tcpLimits.pipelined && this.#received.length >= 2) {
      const length = this.#received.readUInt16BE(0);
      if (length > queryBytesMax) return void this.#socket.destroy();
      if (this.#received.length < 2 + length) break;
      const packet = this.#received.subarray(2, 2 + length);
      this.#received = this.#received.subarray(2 + length);
      this.#take(packet);
      if (this.#socket.destroyed) return;
    }
    if (this.#underWay >= tcpLimits.pipelined) this.#socket.pause();
  }

  #take(packet: Buffer): void {
    const answer = this.#answer(packet);
    // The message was not a DNS query.
    if (answer === undefined) return void this.#socket.destroy();
    this.#waitForMore();
    if (!(answer instanceof Promise)) return this.#send(answer);
    this.#underWay++;
    void answer.then((reply) => {
      this.#underWay--;
      this.#send(reply);
      if (this.#socket.destroyed) return;
      this.#waitForMore();
      this.#socket.resume();
      this.#read();
      if (this.#ended) this.#endWhenDone();
    });
  }

  #endWhenDone(): void {
    if (this.#underWay === 0 && !this.#socket.destroyed) this.#socket.end();
  }

  #send(reply: Buffer): void {
    if (this.#socket.destroyed) return;
    this.#socket.write(withLength(reply));
    if (this.#socket.writableLength > tcpLimits.unreadBytes) this.#socket.destroy();
  }

  /** Restarts the idle timeout. */
  #waitForMore(): void {
    this.#cancelIdle();
    this.#cancelIdle = this.#clock.timer(tcpLimits.idleMs, () => {
      if (this.#underWay > 0) this.#waitForMore();
      else this.#socket.destroy();
    });
  }
}

function failed(query: Query, code: Rcode): Buffer {
  return writeReply(query, { rcode: code }, messageBytesMax);
}
