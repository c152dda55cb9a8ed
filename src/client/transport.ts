/**
 * HTTP/1.1 to one daemon, over a unix socket, TCP or TLS, with connections kept alive. Turns error
 * answers into DaemonError and unreachable daemons into ConnectionError; never retries.
 */

import http, { type Agent, type IncomingHttpHeaders, type IncomingMessage, type RequestOptions } from 'node:http';
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { abortable } from '../lib/abortable.ts';
import { readUpTo } from '../lib/chunks.ts';
import type { Cancel } from '../lib/clock.ts';
import { defined } from '../lib/defined.ts';
import { decodeDetails, detailsHeader } from '../lib/error-details.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { isPackaged } from '../lib/installation.ts';
import { realClock } from '../lib/real.ts';
import { defaultSocket, socketGroup } from '../model/api-socket.ts';
import { errorTrailer, warningsHeader } from '../model/messages/api-types.ts';
import { userHeader, userPattern } from '../model/messages/event.ts';
import { type Address, type Endpoint, formatAddress, type SshAddress } from './address.ts';
import { blameCertificate } from './certificate.ts';
import { CertificateError, ConnectionError, DaemonError, emptyNameText } from './errors.ts';

export const apiVersion = '1.50';

/** An answer larger than this is refused: lists of a large cluster stay well below it. */
const bodyBytesMax = 256 * 1024 * 1024;
/** How long a request may wait for data. Streams have no limit. */
const idleLimitMs = 120_000;
/** The limit for a call with `isSlow`: longer than restic may take to list a large repository. */
const slowLimitMs = 2 * 3_600_000;
/**
 * How long the client keeps an unused connection. The daemon closes such a connection after 72 s,
 * and a request at that moment would fail.
 */
const unusedLimitMs = 30_000;
/**
 * After `pingMs` without an answer the client pings, and after `noticeMs` more it tells the user.
 * The ping tells a silent daemon from a request that merely takes long.
 */
const silence = { pingMs: 2_000, noticeMs: 1_000 };

export type Method = 'GET' | 'POST' | 'PUT' | 'DELETE' | 'HEAD';
export type Query = Readonly<Record<string, string | number | boolean | undefined>>;

export interface Call {
  readonly query?: Query;
  /** Sent as JSON. */
  readonly body?: unknown;
  /** A streamed request body. */
  readonly upload?: Readable;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
  /** The daemon bounds the work, and may be silent for longer than other requests wait. */
  readonly isSlow?: boolean;
  /** A stream that follows what happens, so its silence says nothing about the daemon. */
  readonly isEndless?: boolean;
  /** Called when the daemon has accepted a stream. */
  readonly onOpen?: () => void;
  /** Gets the warnings of an answer whose body has no place for them. */
  readonly onWarnings?: ((warnings: readonly string[]) => void) | undefined;
}

export interface Answer {
  readonly status: number;
  readonly text: string;
  readonly headers: IncomingHttpHeaders;
}

/** The kinds of requests that the parts of a client make. */
export abstract class Transport {
  /** Where requests go at present. */
  abstract readonly address: Address;

  /**
   * Sends a request, and returns the whole answer as text. Throws DaemonError for any status of 400
   * and above.
   */
  abstract send(method: Method, path: string, call?: Call): Promise<Answer>;

  /** Sends a request like `send`, but leaves the answer's body unread, and has no time limit. */
  abstract open(method: Method, path: string, call: Call): Promise<IncomingMessage>;

  abstract close(): void;

  /**
   * Yields the answer as a stream of chunks, for logs and events. Ends quietly when `call.signal`
   * fires.
   */
  async *stream(method: Method, path: string, call: Call = {}): AsyncGenerator<Buffer> {
    const response = await this.open(method, refuseEmptyName(path), call);
    const { address } = this;
    try {
      call.onOpen?.();
      for await (const chunk of response) yield chunk as Buffer;
    } catch (error) {
      if (call.signal?.aborted) return;
      throw brokenConnection(address, error);
    } finally {
      response.destroy();
    }
    const failure = response.trailers[errorTrailer];
    if (failure !== undefined) throw new DaemonError(500, decodeURIComponent(failure));
    passWarnings(response, call);
  }

  /** Calls an endpoint of the versioned API, whose answer is JSON or empty. */
  async json<T>(method: Method, path: string, call: Call = {}): Promise<T> {
    const { text } = await this.send(method, `/v${apiVersion}${refuseEmptyName(path)}`, call);
    return JSON.parse(text.trim() === '' ? '{}' : text) as T;
  }

  /** Sends a HEAD request, and returns the headers of the answer. */
  async head(path: string, call: Call): Promise<IncomingHttpHeaders> {
    return (await this.send('HEAD', `/v${apiVersion}${refuseEmptyName(path)}`, call)).headers;
  }

  /** Upgrades to a raw bidirectional connection, as Docker's client does. */
  async hijack(path: string, body: unknown): Promise<Socket> {
    const call = { body, headers: { Connection: 'Upgrade', Upgrade: 'tcp' } };
    const response = await this.open('POST', `/v${apiVersion}${refuseEmptyName(path)}`, call);
    if (response.statusCode === 101) return response.socket;
    throw daemonError(response, await readAll(response, this.address), path);
  }
}

/**
 * Returns the path, but throws if an empty name has left a gap in it: such a path would lead to
 * another endpoint.
 */
function refuseEmptyName(path: string): string {
  if (!/^[^?]*\/(\/|$)/.test(path)) return path;
  throw new ClusterError('not_found', emptyNameText);
}

export type Observer = Pick<Endpoint, 'onNotice' | 'onContact' | 'onRefusal'>;

export class DaemonTransport extends Transport {
  readonly address: Address;
  readonly #http: Pick<typeof http, 'Agent' | 'request'>;
  readonly #agent: Agent;
  /**
   * The agent for streams. A stream may never end, so no other request must have to wait for its
   * connection.
   */
  readonly #streamAgent: Agent;
  readonly #user: string | undefined;
  readonly #closed = new AbortController();
  readonly #observer: Observer;
  /** Cancels the notice about a silent daemon. The first request sets it. */
  #cancelNotice: Cancel | undefined;
  #proxyOffer: Promise<void> | undefined;

  constructor(address: Address, observer: Observer = {}) {
    super();
    this.#observer = observer;
    this.address = address;
    this.#user = address.kind === 'tcp' ? undefined : localUser();
    const tls = address.kind === 'tcp' ? address.tls : undefined;
    // Loading TLS takes a tenth of the time of a command, and most commands need no TLS.
    this.#http = tls === undefined ? http : process.getBuiltinModule('node:https');
    // By default, each address of a name gets 250 ms, which is too little for a distant manager.
    const patience = { autoSelectFamilyAttemptTimeout: 2_500 };
    const options = { keepAlive: true, timeout: unusedLimitMs, ...patience, ...tls };
    this.#agent = new this.#http.Agent({ ...options, maxSockets: 16 });
    this.#streamAgent = new this.#http.Agent(options);
  }

  async send(method: Method, path: string, call: Call = {}): Promise<Answer> {
    const response = await this.#open(method, path, call, call.isSlow ? slowLimitMs : idleLimitMs);
    const text = await readAll(response, this.address);
    passWarnings(response, call);
    return { status: response.statusCode ?? 500, text, headers: response.headers };
  }

  open(method: Method, path: string, call: Call): Promise<IncomingMessage> {
    return this.#open(method, path, call, 0);
  }

  close(): void {
    this.#agent.destroy();
    this.#streamAgent.destroy();
    this.#closed.abort();
    this.#cancelNotice?.();
  }

  async #open(method: Method, path: string, call: Call, idleMs: number): Promise<IncomingMessage> {
    this.#cancelNotice ??= this.#noticeSilence();
    try {
      const asked = this.#request(method, path, call, idleMs);
      // Node.js does not abort a request that still waits for the proxy's socket.
      const response = await (call.signal ? abortable(asked, call.signal) : asked);
      this.#observer.onContact?.(true);
      if ((response.statusCode ?? 500) < 400) return response;
      const refusal = daemonError(response, await readAll(response, this.address), path);
      this.#observer.onRefusal?.(
        refusal,
        /^Docker\/(\S+) .*tscluster$/.exec(String(response.headers['server']))?.[1] ?? '',
      );
      throw refusal;
    } catch (error) {
      // A bad certificate is no fault of this address, and another address would refuse it too.
      if (error instanceof ConnectionError) this.#observer.onContact?.(error instanceof CertificateError);
      throw error;
    } finally {
      this.#cancelNotice?.();
    }
  }

  #noticeSilence(): Cancel | undefined {
    const { onNotice } = this.#observer;
    if (onNotice === undefined) return undefined;
    const awaited = this.address.kind === 'ssh' ? 'the login and the daemon' : 'the daemon';
    return realClock.timer(silence.pingMs, () => {
      const notice = `Waiting for ${awaited} at ${formatAddress(this.address)}.`;
      this.#cancelNotice = realClock.timer(silence.noticeMs, () => onNotice(notice));
      this.send('GET', '/_ping').catch(() => {}); // the first request reports a failure
    });
  }

  /** Loads the code for proxies only now, because it needs TLS. */
  #offerProxy(): Promise<void> {
    this.#proxyOffer ??= import('./proxy.ts').then(({ offerProxy }) =>
      offerProxy(this.address, [this.#agent, this.#streamAgent], this.#closed.signal),
    );
    return this.#proxyOffer;
  }

  async #request(method: Method, path: string, call: Call, idleMs: number): Promise<IncomingMessage> {
    const { address } = this;
    if (address.kind === 'tcp' && address.tls !== undefined) await this.#offerProxy();
    const local = address.kind === 'ssh' ? await forwarded(address, this.#closed.signal, call) : address;
    const target =
      local.kind === 'unix' ? { socketPath: local.path, host: 'localhost' } : { host: local.host, port: local.port };
    return new Promise((resolve, reject) => {
      const body = call.body === undefined ? undefined : `${JSON.stringify(call.body)}\n`;
      const agent = idleMs === 0 ? this.#streamAgent : this.#agent;
      const request = this.#http.request({ agent, ...target, ...this.#requestOptions(method, path, call, body) });
      let connected = false;
      request.once('socket', (socket) => {
        connected = !socket.connecting;
        if (connected) return;
        socket.once('connect', () => {
          connected = true;
        });
      });
      request.once('response', resolve);
      request.once('upgrade', (response, socket, head) => {
        socket.unshift(head);
        resolve(response);
      });
      request.once('error', (error) => {
        if (call.signal?.aborted) reject(call.signal.reason);
        else if (error instanceof ConnectionError) reject(error);
        else reject(connected ? brokenConnection(this.address, error) : notRunning(this.address, error));
      });
      request.setTimeout(idleMs, () => request.destroy(new Error(`no answer within ${idleMs / 1000} s`)));
      if (call.upload === undefined) request.end(body);
      else call.upload.pipe(request);
    });
  }

  #requestOptions(method: Method, path: string, call: Call, body: string | undefined): RequestOptions {
    const base = this.address.kind === 'tcp' ? this.address.base : '';
    const entity =
      body === undefined
        ? { 'Content-Length': method === 'POST' && call.upload === undefined ? '0' : undefined }
        : { 'Content-Type': 'application/json', 'Content-Length': Buffer.byteLength(body) };
    const headers = { 'User-Agent': 'tscluster', [userHeader]: this.#user, ...entity, ...call.headers };
    return {
      method,
      path: `${base}${path}${queryString(call.query)}`,
      headers: Object.fromEntries(Object.entries(headers).filter(([, value]) => value !== undefined)),
      ...defined({ signal: call.signal }),
    };
  }
}

function passWarnings({ headers, trailers }: IncomingMessage, { onWarnings }: Call): void {
  const text = headers[warningsHeader] ?? trailers[warningsHeader];
  if (typeof text === 'string') onWarnings?.(decodeURIComponent(text).split('\n'));
}

async function forwarded(address: SshAddress, closed: AbortSignal, { signal }: Call) {
  const { forwardedSocket } = await import('./ssh/ssh.ts');
  const path = forwardedSocket(address, closed);
  return { kind: 'unix', path: await (signal ? abortable(path, signal) : path) } as const;
}

function queryString(query: Query | undefined): string {
  const parts = Object.entries(query ?? {})
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => `${key}=${encodeURIComponent(String(value))}`);
  return parts.length === 0 ? '' : `?${parts.join('&')}`;
}

async function readAll(response: IncomingMessage, address: Address): Promise<string> {
  try {
    const body = await readUpTo(response, bodyBytesMax);
    if (body === undefined) throw new Error(`the answer is larger than ${bodyBytesMax} bytes`);
    return body.toString();
  } catch (error) {
    throw brokenConnection(address, error);
  }
}

function daemonError({ statusCode: status = 500, headers }: IncomingMessage, text: string, path: string): DaemonError {
  const message = errorMessage(text);
  return new DaemonError(
    status,
    message === '' ? `request for ${path} was answered with status ${status} and no message` : message,
    decodeDetails(headers[detailsHeader]),
  );
}

function errorMessage(text: string): string {
  try {
    const whole = JSON.parse(text) as { readonly errors?: readonly unknown[] } | null;
    // `/v2/` answers with a list.
    const body: unknown = whole?.errors?.[0] ?? whole;
    if (typeof body === 'object' && body !== null && 'message' in body && typeof body.message === 'string') {
      return body.message.trim();
    }
  } catch {
    // The answer is not JSON, so the message is its text.
  }
  return text.trim();
}

function notRunning(address: Address, cause: unknown): ConnectionError {
  const where = formatAddress(address);
  const code = typeof cause === 'object' && cause !== null && 'code' in cause ? cause.code : undefined;
  if (code === 'EACCES' || code === 'EPERM') {
    return new ConnectionError(
      `permission denied while trying to connect to the tscluster daemon at ${where}. Run this command as root, or as a member of the group ${socketGroup}.`,
      { sent: false, cause },
    );
  }
  const reason = code === 'ENOENT' || code === 'ECONNREFUSED' || code === undefined ? '' : ` (${messageOf(cause)})`;
  const message = `Cannot connect to the tscluster daemon at ${where}${reason}. ${adviceWithoutDaemon(address)}`;
  return new ConnectionError(message, { sent: false, cause });
}

/**
 * Advises on an address at which no daemon answers. On a machine without the hosts' package, the
 * default socket usually means a laptop whose user has named no address.
 */
export function adviceWithoutDaemon(address: Address): string {
  if (address.kind === 'tcp') return 'Check that the host and its daemon run, and that this port is open.';
  if (!isPackaged && address.kind === 'unix' && address.path === defaultSocket)
    return 'To reach a cluster, name one of its managers with -H ssh://USER@HOST, or export that address as TSCLUSTER_HOST. To make this machine a node, run tscluster init or join. If it is one, start it with: tscluster daemon';
  return `Is it running? Start it with: ${isPackaged ? 'systemctl start tscluster' : 'tscluster daemon'}. On a new host, tscluster init or join start it.`;
}

function brokenConnection(address: Address, cause: unknown): ConnectionError {
  const refusal = blameCertificate(address, cause, realClock.now());
  if (refusal !== undefined) return refusal;
  const advice = address.kind === 'ssh' ? '. Check that the daemon runs.' : '';
  return new ConnectionError(
    `The connection to the tscluster daemon at ${formatAddress(address)} broke: ${messageOf(cause)}${advice}`,
    { sent: true, cause },
  );
}

/** Finds the user's name for events: the person behind `sudo`, where there is one. */
function localUser(): string | undefined {
  return ['SUDO_USER', 'USER', 'LOGNAME'].map((name) => process.env[name]).find((user) => userPattern.test(user ?? ''));
}
