/**
 * The DNS process. It serves DNS on the node's gateway address, and takes commands from the
 * daemon on a Unix socket. Without a daemon it keeps serving the last records. A new daemon's
 * connection replaces the old one.
 */
import { chmodSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { Backoff } from '../../../lib/backoff.ts';
import { type Cancel, type Clock, sleep } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import type { Random } from '../../../lib/random.ts';
import { SerialQueue } from '../../../lib/serial-queue.ts';
import { Forwarder } from './forward.ts';
import { type Commit, type Listen, type Order, onMessages, protocolVersion, say, type Update } from './protocol.ts';
import { HostResolvers } from './resolvers.ts';
import { listenForNames, type ServerOptions } from './server.ts';
import type { DnsSockets } from './sockets.ts';
import { Zone } from './zone.ts';

export interface NamesServerOptions {
  readonly socketPath: string;
  readonly pidPath: string;
  readonly pid: number;
  readonly version: string;
  readonly resolvConf: string;
  readonly clock: Clock;
  readonly log: Log;
  /** An unpredictable source, for the ids of forwarded queries. */
  readonly random: Random;
  /** A fast source, for the order of addresses. */
  readonly shuffle: Random;
  /** Called when the daemon asks the process to end. */
  readonly onEnd: () => void;
}

/** How long to retry a bind before reporting it: the address may still be being configured. */
const listenWaitMs = 2_000;
const listenRetryMs = { firstMs: 20, maxMs: 5_000 };

export class NamesServer {
  readonly #options: NamesServerOptions;
  readonly #control: Server;
  readonly #listener: Listener;
  #zone = new Zone();
  /** A whole state that is still being sent. */
  #staged: Zone | undefined;
  #daemon: Socket | undefined;
  readonly #orders = new SerialQueue();

  constructor(options: NamesServerOptions) {
    this.#options = options;
    const { clock, random, shuffle, log } = options;
    const resolvers = new HostResolvers(options.resolvConf, clock);
    const forwarder = new Forwarder({ clock, random, hostResolvers: () => resolvers.get() });
    const server = { clock, log, random: shuffle, forwarder, zone: () => this.#zone };
    this.#listener = new Listener(server, () => this.#daemon && say(this.#daemon, { kind: 'listening' }));
    this.#control = createServer((socket) => this.#greet(socket));
  }

  async start(): Promise<void> {
    const { socketPath, pidPath, pid } = this.#options;
    rmSync(socketPath, { force: true });
    await new Promise<void>((resolve, reject) => {
      this.#control.once('error', reject);
      this.#control.listen(socketPath, resolve);
    });
    chmodSync(socketPath, 0o600);
    writeFileSync(`${pidPath}.new`, `${pid}\n`, { mode: 0o600 });
    renameSync(`${pidPath}.new`, pidPath);
  }

  async close(): Promise<void> {
    await this.#listener.close();
    this.#control.close();
    // The daemon treats the disconnect as confirmation of the exit.
    this.#daemon?.destroy();
  }

  #greet(socket: Socket): void {
    const { version, pid, log } = this.#options;
    socket.on('error', (error) => log.debug('connection of the daemon', { error }));
    this.#daemon?.destroy();
    this.#daemon = socket;
    this.#staged = undefined;
    socket.on('close', () => {
      if (this.#daemon === socket) this.#daemon = undefined;
    });
    onMessages<Order>(socket, (order) => this.#take(socket, order));
    say(socket, { kind: 'hello', protocol: protocolVersion, version, pid });
  }

  #take(socket: Socket, order: Order): void {
    // A ping is not queued, because a commit ahead of it may be waiting to bind its address.
    if (order.kind === 'ping') return say(socket, { kind: 'pong' });
    void this.#orders.run(async () => {
      // Ignore commands from a daemon that has been replaced.
      if (this.#daemon !== socket) return;
      try {
        await this.#execute(socket, order);
      } catch (error) {
        this.#options.log.error('an order of the daemon', { error });
        socket.destroy();
      }
    });
  }

  async #execute(socket: Socket, order: Exclude<Order, { kind: 'ping' }>): Promise<void> {
    if (order.kind === 'end') return this.#options.onEnd();
    if (order.kind === 'update') return this.#update(order);
    const problem = await this.#commit(order);
    say(socket, { kind: 'done', number: order.number, ...defined({ problem }) });
  }

  #update({ reset, changes }: Update): void {
    if (reset === true) this.#staged = new Zone();
    (this.#staged ?? this.#zone).apply(changes);
  }

  #commit({ listen }: Commit): Promise<string | undefined> {
    this.#zone = this.#staged ?? this.#zone;
    this.#staged = undefined;
    return this.#listener.want(listen);
  }
}

/** Listens on the wanted address, or keeps trying to. */
class Listener {
  readonly #options: ServerOptions;
  readonly #onListening: () => void;
  #wanted: Listen | undefined;
  #server: DnsSockets | undefined;
  #address: Listen | undefined;
  #cancelRetry: Cancel = () => {};
  readonly #queue = new SerialQueue();
  #closed = false;

  constructor(options: ServerOptions, onListening: () => void) {
    this.#options = options;
    this.#onListening = onListening;
  }

  /**
   * Listens on `listen` in place of the previous address. Returns the bind error if it persists for
   * `listenWaitMs`. Retries continue in the background.
   */
  want(listen: Listen | undefined): Promise<string | undefined> {
    this.#wanted = listen;
    this.#cancelRetry();
    return this.#queue.run(() => this.#settle());
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#cancelRetry();
    await this.#queue.run(() => this.#release());
  }

  async #settle(): Promise<string | undefined> {
    const { clock, log } = this.#options;
    const began = clock.monotonic();
    const backoff = new Backoff(listenRetryMs);
    for (;;) {
      const problem = await this.#try();
      if (problem === undefined || this.#closed) return problem;
      const waitMs = backoff.nextMs();
      if (clock.monotonic() - began + waitMs > listenWaitMs) {
        log.warn(problem);
        this.#retryLater(backoff, waitMs);
        return problem;
      }
      await sleep(clock, waitMs);
    }
  }

  #retryLater(backoff: Backoff, waitMs: number): void {
    this.#cancelRetry = this.#options.clock.timer(waitMs, () => {
      void this.#queue.run(async () => {
        if (this.#closed) return;
        const before = this.#address;
        const problem = await this.#try();
        if (problem !== undefined) return this.#retryLater(backoff, backoff.nextMs());
        if (before !== this.#address) this.#onListening();
      });
    });
  }

  async #try(): Promise<string | undefined> {
    const wanted = this.#wanted;
    if (wanted?.address === this.#address?.address && wanted?.port === this.#address?.port) return undefined;
    await this.#release();
    if (wanted === undefined) return undefined;
    try {
      this.#server = await listenForNames(this.#options, wanted.address, wanted.port);
      this.#address = wanted;
      return undefined;
    } catch (error) {
      return `cannot answer names on ${wanted.address}:${wanted.port}: ${messageOf(error)}`;
    }
  }

  async #release(): Promise<void> {
    await this.#server?.close();
    this.#server = undefined;
    this.#address = undefined;
  }
}
