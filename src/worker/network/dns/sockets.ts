/**
 * The sockets of a DNS server: one address, UDP and TCP. No input crashes them or makes them exceed
 * their memory bounds.
 */
import { createSocket, type RemoteInfo, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import type { Cancel, Clock } from '../../../lib/clock.ts';
import type { Log } from '../../../lib/log.ts';
import { queryBytesMax, withLength } from './message.ts';

/** The most UDP answers that wait for room in the kernel. Further ones are dropped. */
const unsentMax = 1_024;

export interface TcpLimits {
  readonly connections: number;
  readonly perAsker: number;
  /** The most queries in the life of one connection. */
  readonly queries: number;
  /** The most open queries of one connection. More are read when there is room. */
  readonly pipelined: number;
  readonly idleMs: number;
  /** The most response bytes buffered for a client that does not read. */
  readonly unreadBytes: number;
}

export type Transport = 'udp' | 'tcp';
/** Undefined: the packet gets no answer. The promise never rejects. */
export type Answer = Buffer | Promise<Buffer> | undefined;

export interface SocketOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly limits: TcpLimits;
  readonly answer: (packet: Buffer, source: string, transport: Transport) => Answer;
}

export class DnsSockets {
  readonly #options: SocketOptions;
  readonly #udp: UdpSocket;
  readonly #tcp: Server;
  readonly #connections = new Map<Socket, string>();
  #closed = false;

  private constructor(options: SocketOptions, family: 4 | 6) {
    this.#options = options;
    this.#udp = createSocket({ type: family === 4 ? 'udp4' : 'udp6' });
    this.#tcp = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
    this.#tcp.maxConnections = options.limits.connections;
  }

  /**
   * Starts a server on the address, or rejects with the system's error. With port 0, it takes a
   * free port for both protocols.
   */
  static async listen(options: SocketOptions, address: string, port: number): Promise<DnsSockets> {
    const server = new DnsSockets(options, address.includes(':') ? 6 : 4);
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
    // No answer can go to port 0, and `send` would throw.
    if (from.port === 0) return;
    const answer = this.#options.answer(packet, from.address, 'udp');
    if (answer === undefined) return;
    const send = (reply: Buffer | undefined) => {
      if (reply === undefined || this.#closed || this.#udp.getSendQueueCount() >= unsentMax) return;
      // Ignore send errors: the client may be gone.
      this.#udp.send(reply, from.port, from.address, () => {});
    };
    if (answer instanceof Promise) void answer.then(send);
    else send(answer);
  }

  #accept(socket: Socket): void {
    const source = socket.remoteAddress ?? '';
    const own = [...this.#connections.values()].filter((address) => address === source).length;
    if (own >= this.#options.limits.perAsker) return void socket.destroy();
    this.#connections.set(socket, source);
    const stream = new Stream(socket, this.#options, (packet) => this.#options.answer(packet, source, 'tcp'));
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
  readonly #limits: TcpLimits;
  readonly #answer: (packet: Buffer) => Answer;
  #received: Buffer = Buffer.alloc(0);
  #taken = 0;
  #underWay = 0;
  /** The client has half-closed the connection, and may still wait for answers. */
  #ended = false;
  #cancelIdle: Cancel = () => {};

  constructor(socket: Socket, { clock, limits }: SocketOptions, answer: (packet: Buffer) => Answer) {
    this.#socket = socket;
    this.#clock = clock;
    this.#limits = limits;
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
    while (this.#underWay < this.#limits.pipelined && this.#received.length >= 2) {
      const length = this.#received.readUInt16BE(0);
      if (length > queryBytesMax) return void this.#socket.destroy();
      if (this.#received.length < 2 + length) break;
      const packet = this.#received.subarray(2, 2 + length);
      this.#received = this.#received.subarray(2 + length);
      this.#take(packet);
      if (this.#socket.destroyed) return;
    }
    if (this.#underWay >= this.#limits.pipelined) this.#socket.pause();
  }

  #take(packet: Buffer): void {
    if (++this.#taken > this.#limits.queries) return void this.#socket.destroy();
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
    if (this.#socket.writableLength > this.#limits.unreadBytes) this.#socket.destroy();
  }

  /** Restarts the idle timeout. */
  #waitForMore(): void {
    this.#cancelIdle();
    this.#cancelIdle = this.#clock.timer(this.#limits.idleMs, () => {
      if (this.#underWay > 0) this.#waitForMore();
      else this.#socket.destroy();
    });
  }
}
