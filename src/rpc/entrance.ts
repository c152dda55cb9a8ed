/**
 * The managers' port: TLS 1.3, and connections grouped by their caller. Every caller is asked for a
 * certificate and let in without one, since a joining node has none yet. When there are too many
 * connections, the caller with most of them loses its oldest: neither a crowd nor idle connections
 * keep others out.
 */

import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { assert } from '../lib/assert.ts';
import { type Cancel, type Clock, timerAt } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import { type CallerKind, rights } from './callers.ts';
import { contextOf, type TlsIdentity } from './credentials.ts';

export interface Visitor {
  readonly kind: CallerKind;
  /** Undefined only for unidentified callers. */
  readonly nodeId: string | undefined;
}

export interface EntranceOptions {
  readonly identity: TlsIdentity;
  readonly clock: Clock;
  /** The caller, as its certificate counts now. */
  readonly recognize: (socket: TLSSocket) => Visitor;
  readonly enter: (socket: TLSSocket, kind: CallerKind) => void;
}

interface Guest {
  readonly address: string;
  /**
   * Stops the timer that closes it: at an unidentified caller's time limit, then at the
   * certificate's end.
   */
  cancelEnd: Cancel;
  socket: Socket;
  /** Set once the certificate is verified. */
  known?: { readonly nodeId: string; readonly kind: CallerKind; readonly socket: TLSSocket };
}

export class Entrance {
  readonly #options: EntranceOptions;
  readonly #server: Server;
  /** All that are open, by the addresses and ports of both ends. */
  readonly #guests = new Map<string, Guest>();
  /** By address. */
  readonly #unidentified = new Groups<Guest>();
  /** By node id. */
  readonly #nodes = new Groups<Guest>();

  constructor(options: EntranceOptions) {
    this.#options = options;
    this.#server = createServer({
      ...secured(options.identity),
      requestCert: true,
      rejectUnauthorized: false,
      ALPNProtocols: ['h2'],
    });
    this.#server.on('connection', (socket) => this.#arrived(socket));
    this.#server.on('secureConnection', (socket) => this.#introduced(socket));
  }

  /** Errors: `failed_precondition` when the address is taken. Returns the port. */
  listen(addr: string): Promise<number> {
    const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(addr) ?? [];
    return new Promise((resolve, reject) => {
      this.#server.on('error', (cause) =>
        reject(new ClusterError('failed_precondition', `Cannot listen on ${addr}: ${cause.message}`, { cause })),
      );
      this.#server.listen({ host, port: Number(port) }, () => {
        const address = this.#server.address();
        resolve(typeof address === 'object' && address !== null ? address.port : 0);
      });
    });
  }

  /** Connections made from now on see the new certificate. */
  renew(identity: TlsIdentity): void {
    this.#server.setSecureContext(secured(identity));
  }

  /** Ends the connections of a node that is not any more what it was when they opened. */
  recheck(nodeId: string): void {
    for (const { known } of this.#nodes.of(nodeId))
      if (known !== undefined && this.#options.recognize(known.socket).kind !== known.kind) known.socket.destroy();
  }

  close(): void {
    this.#server.close();
    for (const { socket } of [...this.#guests.values()]) socket.destroy();
  }

  #arrived(socket: Socket): void {
    const { limitMs, connectionsMax } = rights.unidentified;
    const key = endsOf(socket);
    const address = socket.remoteAddress ?? '';
    const cancelEnd = this.#options.clock.timer(limitMs, () => guest.socket.destroy());
    const guest: Guest = { address, cancelEnd, socket };
    this.#guests.set(key, guest);
    this.#unidentified.add(address, guest);
    if (this.#unidentified.size > connectionsMax) this.#unidentified.oldestOfMost()?.socket.destroy();
    socket.once('close', () => {
      guest.cancelEnd();
      if (this.#guests.get(key) === guest) this.#guests.delete(key);
      this.#unidentified.delete(address, guest);
      if (guest.known !== undefined) this.#nodes.delete(guest.known.nodeId, guest);
    });
  }

  #introduced(socket: TLSSocket): void {
    socket.on('error', () => {}); // closes it
    const guest = this.#guests.get(endsOf(socket));
    if (guest === undefined) return void socket.destroy();
    guest.socket = socket;
    const { kind, nodeId } = this.#options.recognize(socket);
    if (nodeId !== undefined) {
      guest.cancelEnd();
      const until = Date.parse(socket.getPeerX509Certificate()?.validTo ?? '');
      guest.cancelEnd = timerAt(this.#options.clock, until, () => socket.destroy());
      guest.known = { nodeId, kind, socket };
      this.#unidentified.delete(guest.address, guest);
      this.#nodes.add(nodeId, guest);
      const [oldest, ...others] = this.#nodes.of(nodeId);
      if (others.length >= rights[kind].connectionsMax) oldest?.socket.destroy();
    }
    this.#options.enter(socket, kind);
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
    const group = this.#groups.get(name) ?? new Set();
    this.#groups.set(name, group.add(member));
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

/**
 * A session that is resumed would bring back a certificate that has ended since: there are no
 * tickets for it.
 */
function secured(identity: TlsIdentity) {
  return { ...contextOf(identity), secureOptions: constants.SSL_OP_NO_TICKET };
}

function endsOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return [remoteAddress, remotePort, localAddress, localPort].join(' ');
}
