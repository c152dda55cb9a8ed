/**
 * The network between the nodes of one process. All nodes share one address, so a packet does not
 * identify its sender. Each node therefore has its own socket to every other node, where traffic
 * can be paused. As with a cut cable, connections stay open and silent, and continue after the
 * repair.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import type { Route } from '../rpc/port.ts';

export interface CablesOptions {
  /**
   * The folder of the sockets. Its path must be short: macOS limits a socket's path to 103 bytes.
   */
  readonly dir: string;
  /** Names of the nodes by address. */
  readonly names: ReadonlyMap<string, string>;
  /**
   * Whether traffic passes to and from this node. Call `changed` when the answer may have changed.
   */
  readonly isConnected: (node: string) => boolean;
}

interface Connection {
  readonly ends: readonly string[];
  readonly near: Socket;
  readonly far: Socket;
  isOpen: boolean;
}

export class Cables {
  readonly #options: CablesOptions;
  readonly #targets = new Map<string, string>();
  readonly #servers: Server[] = [];
  readonly #connections = new Set<Connection>();

  constructor(options: CablesOptions) {
    this.#options = options;
  }

  /** Returns the route by which the node `from` reaches the other nodes. */
  routeOf(from: string): Route {
    return (addr) => {
      const key = `${from} ${addr}`;
      return this.#targets.getOrInsertComputed(key, () => `unix:${this.#serve(from, addr)}`);
    };
  }

  changed(): void {
    for (const connection of this.#connections) this.#update(connection);
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const { near, far } of this.#connections) {
      near.destroy();
      far.destroy();
    }
  }

  /**
   * Opens the socket through which `from` reaches `addr`, and returns its path. The socket listens
   * at once, because a unix socket binds synchronously.
   */
  #serve(from: string, addr: string): string {
    const path = join(this.#options.dir, String(this.#servers.length));
    const [host = '', port = ''] = addr.split(/:(?=\d+$)/);
    const to = this.#options.names.get(addr);
    const server = createServer({ pauseOnConnect: true }, (near) => {
      const far = connect(Number(port), host);
      const connection = { ends: to === undefined ? [from] : [from, to], near, far, isOpen: false };
      const end = () => {
        this.#connections.delete(connection);
        near.destroy();
        far.destroy();
      };
      for (const socket of [near, far]) socket.on('error', end).on('close', end);
      this.#connections.add(connection);
      this.#update(connection);
    });
    this.#servers.push(server.listen(path));
    return path;
  }

  #update(connection: Connection): void {
    const { ends, near, far, isOpen } = connection;
    connection.isOpen = ends.every((node) => this.#options.isConnected(node));
    if (connection.isOpen === isOpen) return;
    if (isOpen) {
      near.unpipe(far).pause();
      far.unpipe(near).pause();
    } else {
      near.pipe(far);
      far.pipe(near);
    }
  }
}
