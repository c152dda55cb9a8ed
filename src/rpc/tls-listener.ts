/**
 * The TLS 1.3 listener of the manager port. A client certificate is requested but optional, since a
 * joining node has none. At the connection limit, the caller with the most connections loses its
 * oldest, so neither floods nor idle connections lock others out.
 */

import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { assert } from '../lib/assert.ts';
import { type Cancel, type Clock, timerAt } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import { splitAddress } from './address.ts';
import { type CallerKind, rights } from './callers.ts';
import { contextOf, type TlsIdentity } from './credentials.ts';
import { protocols } from './raft-socket.ts';

export interface TlsClient {
  readonly kind: CallerKind;
  /** Undefined only for unidentified callers. */
  readonly nodeId: string | undefined;
}

export interface TlsListenerOptions {
  readonly identity: TlsIdentity;
  readonly clock: Clock;
  /** Identifies the caller by its certificate and current role. */
  readonly recognize: (socket: TLSSocket) => TlsClient;
  readonly enter: (socket: TLSSocket, caller: TlsClient) => void;
}

interface Connection {
  readonly address: string;
  /**
   * Cancels the timer that closes the connection: the unidentified timeout, or certificate expiry.
   */
  cancelEnd: Cancel;
  socket: Socket;
  /** Set once the certificate is verified. */
  known?: { readonly nodeId: string; readonly kind: CallerKind; readonly socket: TLSSocket };
}

export class TlsListener {
  readonly #options: TlsListenerOptions;
  readonly #server: Server;
  /** All open connections, by TCP 4-tuple. */
  readonly #connections = new Map<string, Connection>();
  /** By address. */
  readonly #unidentified = new Groups<Connection>();
  /** By node id. */
  readonly #nodes = new Groups<Connection>();

  constructor(options: TlsListenerOptions) {
    this.#options = options;
    this.#server = createServer({
      ...secured(options.identity),
      requestCert: true,
      rejectUnauthorized: false,
      ALPNProtocols: protocols,
    });
    this.#server.on('connection', (socket) => this.#onConnection(socket));
    this.#server.on('secureConnection', (socket) => this.#onHandshake(socket));
  }

  /**
   * Starts to listen, and returns the port. Errors: `failed_precondition` when the address is
   * taken.
   */
  listen(addr: string): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#server.on('error', (cause) =>
        reject(new ClusterError('failed_precondition', `Cannot listen on ${addr}: ${cause.message}`, { cause })),
      );
      this.#server.listen(splitAddress(addr), () => {
        const address = this.#server.address();
        resolve(typeof address === 'object' && address !== null ? address.port : 0);
      });
    });
  }

  /** Connections made from now on see the new certificate. */
  renew(identity: TlsIdentity): void {
    this.#server.setSecureContext(secured(identity));
  }

  /** Closes the node's connections if its role has changed since they opened. */
  recheck(nodeId: string): void {
    for (const { known } of this.#nodes.of(nodeId))
      if (known !== undefined && this.#options.recognize(known.socket).kind !== known.kind) known.socket.destroy();
  }

  close(): void {
    this.#server.close();
    for (const { socket } of [...this.#connections.values()]) socket.destroy();
  }

  #onConnection(socket: Socket): void {
    const { limitMs, connectionsMax } = rights.unidentified;
    const key = endsOf(socket);
    const address = socket.remoteAddress ?? '';
    const cancelEnd = this.#options.clock.timer(limitMs, () => connection.socket.destroy());
    const connection: Connection = { address, cancelEnd, socket };
    this.#connections.set(key, connection);
    this.#unidentified.add(address, connection);
    if (this.#unidentified.size > connectionsMax) this.#unidentified.oldestOfMost()?.socket.destroy();
    socket.once('close', () => {
      connection.cancelEnd();
      if (this.#connections.get(key) === connection) this.#connections.delete(key);
      this.#unidentified.delete(address, connection);
      if (connection.known !== undefined) this.#nodes.delete(connection.known.nodeId, connection);
    });
  }

  #onHandshake(socket: TLSSocket): void {
    socket.on('error', () => {}); // an error closes the socket by itself
    const connection = this.#connections.get(endsOf(socket));
    if (connection === undefined) return void socket.destroy();
    connection.socket = socket;
    const { kind, nodeId } = this.#options.recognize(socket);
    if (nodeId !== undefined) {
      connection.cancelEnd();
      const until = Date.parse(socket.getPeerX509Certificate()?.validTo ?? '');
      connection.cancelEnd = timerAt(this.#options.clock, until, () => socket.destroy());
      connection.known = { nodeId, kind, socket };
      this.#unidentified.delete(connection.address, connection);
      this.#nodes.add(nodeId, connection);
      const [oldest, ...others] = this.#nodes.of(nodeId);
      if (others.length >= rights[kind].connectionsMax) oldest?.socket.destroy();
    }
    this.#options.enter(socket, { kind, nodeId });
  }
}

/** Members of groups, the oldest first. */
class Groups<T> {
  readonly #groups = new Map<string, Set<T>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  of(name: string): readonly T[] {
    return [...(this.#groups.get(name) ?? [])];
  }

  add(name: string, member: T): void {
    this.#groups.getOrInsertComputed(name, () => new Set()).add(member);
    this.#size += 1;
  }

  delete(name: string, member: T): void {
    const group = this.#groups.get(name);
    if (group?.delete(member) !== true) return;
    this.#size -= 1;
    assert(this.#size >= 0, `${this.#size} connections are counted: the limit would not apply`);
    if (group.size === 0) this.#groups.delete(name);
  }

  oldestOfMost(): T | undefined {
    let most: ReadonlySet<T> = new Set();
    for (const group of this.#groups.values()) if (group.size > most.size) most = group;
    return most.values().next().value;
  }
}

/** Disables session tickets: a resumed session could revive an expired certificate. */
function secured(identity: TlsIdentity) {
  return { ...contextOf(identity), secureOptions: constants.SSL_OP_NO_TICKET };
}

function endsOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return [remoteAddress, remotePort, localAddress, localPort].join(' ');
}
