/**
 * The API for other machines, over TLS. It accepts only the certificates that the store lists, and
 * passes their connections to the HTTP server of the unix socket, or to that of a limited access.
 * TLS checks the certificate before any HTTP is read, and the number of unfinished handshakes is
 * bounded.
 */
import { constants } from 'node:crypto';
import { createServer as createTcpServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type TLSSocket, type Server as TlsServer } from 'node:tls';
import type { FastifyInstance } from 'fastify';
import { type Clock, timerAt } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { type Access, isNarrower, noStacks, stateOf } from '../../model/access.ts';
import type { ManagerBackend, NodeBackend } from '../../model/messages/control.ts';
import type { ChangeEvent } from '../../model/view.ts';
import type { TlsIdentity } from '../../rpc/credentials.ts';
import { LimitedApis, limitedApisMax } from './limited-apis.ts';
import { introduce } from './rights.ts';

export interface RemoteListenerOptions {
  readonly app: FastifyInstance;
  readonly createLimited: (accessId: string) => FastifyInstance;
  readonly node: NodeBackend;
  readonly clock: Clock;
  /**
   * This manager's certificate and its roots. The same object until they change. Undefined: this
   * node is not a manager.
   */
  readonly identity: () => TlsIdentity | undefined;
}

/** Open connections of all clients. */
const connectionsMax = 512;
/**
 * Connections without a certificate yet. Beyond this the oldest is closed, so that silent ones do
 * not block others.
 */
const unidentifiedMax = 64;
const handshakeLimitMs = 20_000;
/** Rate-limits handshakes, so that they cannot starve the unix socket of CPU. */
const handshakesPerSecond = 100;

export class RemoteListener {
  readonly #options: RemoteListenerOptions;
  /** An `exec` client without input half-closes at once and keeps reading. */
  readonly #tcp: Server = createTcpServer({ allowHalfOpen: true }, (socket) => this.#greet(socket));
  readonly #tls: TlsServer;
  /** By the other end's address and port. */
  readonly #unidentified = new Map<string, Socket>();
  readonly #open = new Map<TLSSocket, Access>();
  readonly #limited: LimitedApis;
  #identity: TlsIdentity | undefined;
  #manager: ManagerBackend | undefined;
  #unsubscribe = () => {};
  #second = { since: 0, handshakes: 0 };

  constructor(options: RemoteListenerOptions) {
    this.#options = options;
    this.#limited = new LimitedApis(options.createLimited);
    this.#tls = createTlsServer(
      { requestCert: true, rejectUnauthorized: true, handshakeTimeout: handshakeLimitMs, ALPNProtocols: ['http/1.1'] },
      (socket) => this.#admit(socket),
    );
    this.#tls.on('tlsClientError', (_error, socket) => socket.destroy());
  }

  /** Returns the port. Errors: `failed_precondition` when it cannot listen there. */
  async listen(host: string, port: number): Promise<number> {
    await this.#options.app.ready(); // without it the server has no access checks yet
    return new Promise((resolve, reject) => {
      this.#tcp.on('error', (cause) =>
        reject(
          new ClusterError('failed_precondition', `Cannot listen on ${host}:${port}: ${cause.message}`, { cause }),
        ),
      );
      this.#tcp.listen({ host, port }, () => {
        const address = this.#tcp.address();
        resolve(typeof address === 'object' && address !== null ? address.port : port);
      });
    });
  }

  close(): void {
    this.#unsubscribe();
    this.#tcp.close();
    this.#limited.close(() => true);
    for (const socket of [...this.#unidentified.values(), ...this.#open.keys()]) socket.destroy();
  }

  #greet(socket: Socket): void {
    socket.on('error', () => socket.destroy());
    const identity = this.#identityNow();
    const isFull = this.#open.size >= connectionsMax;
    if (identity === undefined || isFull || !this.#mayShakeHands()) return void socket.destroy();
    if (identity !== this.#identity) this.#tls.setSecureContext(contextOf(identity));
    this.#identity = identity;
    if (this.#unidentified.size >= unidentifiedMax) {
      const [oldest] = this.#unidentified.values();
      oldest?.destroy();
    }
    const peer = peerOf(socket);
    this.#unidentified.set(peer, socket);
    socket.once('close', () => this.#unidentified.delete(peer));
    this.#tls.emit('connection', socket);
  }

  /**
   * Also undefined when creating it fails, e.g. without free file descriptors. That ends one
   * connection, not the daemon.
   */
  #identityNow(): TlsIdentity | undefined {
    try {
      return this.#options.identity();
    } catch {
      return undefined;
    }
  }

  #mayShakeHands(): boolean {
    const now = this.#options.clock.monotonic();
    if (now - this.#second.since >= 1_000) this.#second = { since: now, handshakes: 0 };
    return ++this.#second.handshakes <= handshakesPerSecond;
  }

  /**
   * The cluster's root signed the certificate. That is also true for nodes, so only the list in the
   * store grants access.
   */
  #admit(socket: TLSSocket): void {
    const manager = this.#options.node.manager();
    const fingerprint = socket.getPeerX509Certificate()?.fingerprint256;
    const access = [...(manager?.view.list('access') ?? [])].find((one) => one.fingerprint === fingerprint);
    if (manager === undefined || access === undefined || !this.#isValid(manager, access.id))
      return refuse(socket, '401 Unauthorized', noAccess);
    this.#follow(manager);
    const app = this.#findApi(access);
    if (app === undefined) return refuse(socket, '503 Service Unavailable', tooManyLimited);
    this.#unidentified.delete(peerOf(socket));
    this.#open.set(socket, access);
    const cancel = timerAt(this.#options.clock, access.expiresAt, () => socket.destroy());
    socket.once('close', () => {
      cancel();
      this.#open.delete(socket);
    });
    introduce(socket, access);
    socket.on('error', () => socket.destroy());
    void app.ready().then(
      () => socket.destroyed || app.server.emit('connection', socket),
      () => socket.destroy(),
    );
  }

  #findApi({ id, limit }: Access): FastifyInstance | undefined {
    if (limit === undefined) return this.#options.app;
    return this.#limited.open(id, new Set(Array.from(this.#open.values(), (access) => access.id)));
  }

  #isValid({ view }: ManagerBackend, id: string): boolean {
    const access = view.get('access', id);
    return access !== undefined && stateOf(access, view.cluster(), this.#options.clock.now()) === 'valid';
  }

  /**
   * Streams of logs and events run for days. They end when their access ends or is narrowed, or
   * when this node stops being a manager.
   */
  #follow(manager: ManagerBackend): void {
    if (manager === this.#manager) return;
    this.#unsubscribe();
    this.#manager = manager;
    const unsubscribe = manager.onCommit((events) => {
      if (!events.some(({ table }) => table === 'access' || table === 'cluster')) return;
      this.#end((id) => !this.#isValid(manager, id) || events.some((event) => narrows(event, id)));
    });
    const onEnd = () => this.#end(() => true);
    manager.ended.addEventListener('abort', onEnd, { once: true });
    this.#unsubscribe = () => {
      unsubscribe();
      manager.ended.removeEventListener('abort', onEnd);
    };
  }

  #end(isOver: (accessId: string) => boolean): void {
    for (const [socket, access] of this.#open) if (isOver(access.id)) socket.destroy();
    this.#limited.close(isOver);
  }
}

function narrows({ table, before, after }: ChangeEvent, accessId: string): boolean {
  return table === 'access' && after?.id === accessId && isNarrower(after.limit ?? noStacks, before?.limit ?? noStacks);
}

/**
 * TLS 1.2 for older clients. Without session tickets each connection shows its certificate anew.
 */
function contextOf({ caPem, certPem, keyPem }: TlsIdentity) {
  const secureOptions = constants.SSL_OP_NO_TICKET;
  return { ca: caPem, cert: certPem, key: keyPem, minVersion: 'TLSv1.2' as const, secureOptions };
}

function peerOf(socket: Socket): string {
  return `${socket.remoteAddress} ${socket.remotePort}`;
}

const noAccess =
  'this certificate gives no access to the API: the access was removed, or it never was one (see "tscluster access create")';
const tooManyLimited = `${limitedApisMax} other limited accesses are connected to this manager: try again later`;

/**
 * Answers any request with the reason and reads none. The connection counts as unidentified until
 * it is closed.
 */
function refuse(socket: TLSSocket, status: string, message: string): void {
  const body = `${JSON.stringify({ message })}\n`;
  const head = `HTTP/1.1 ${status}\r\nContent-Type: application/json\r\nConnection: close\r\n`;
  socket.on('error', () => socket.destroy());
  socket.setTimeout(handshakeLimitMs, () => socket.destroy());
  socket.once('data', () => socket.end(`${head}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`));
}
