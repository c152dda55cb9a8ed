/**
 * The server of `tscluster dashboard`. It runs in the user's CLI, listens on 127.0.0.1 only, and is
 * a client of the API like any other. It is no proxy: the page can ask only what protocol.ts lists.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { WebSocketServer } from 'ws';
import { type Client, DaemonError } from '../client/index.ts';
import type { Clock } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import type { Random } from '../lib/random.ts';
import { type Asset, contentPolicy } from './assets.ts';
import { createCalls, type Params } from './calls.ts';
import { checkOrigin, Logins, newSecret, Refusal } from './guard.ts';
import { pageJson } from './page-json.ts';
import { serveStream } from './streams.ts';

/** A manager serves 64 event streams. One dashboard must not take them all. */
const streamsMax = 32;
const messageBytesMax = 1024 * 1024;

export interface DashboardOptions {
  /** Makes a client with its own connections. The dashboard closes it. */
  readonly connect: () => Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly assets: ReadonlyMap<string, Asset>;
}

export class Dashboard {
  readonly #options: DashboardOptions;
  readonly #client: Client;
  readonly #logins: Logins;
  readonly #calls: ReadonlyMap<string, (params: Params) => Promise<unknown>>;
  readonly #http = createServer();
  readonly #sockets = new WebSocketServer({ noServer: true, maxPayload: messageBytesMax });

  constructor(options: DashboardOptions) {
    this.#options = options;
    this.#client = options.connect();
    this.#logins = new Logins(options.clock, options.random);
    this.#calls = new Map(Object.entries(createCalls(this.#client, options.clock, options.random)));
    this.#http.on('request', (request, response) => this.#respond(request, response));
    this.#http.on('upgrade', (request, socket, head) => this.#upgrade(request, socket, head));
  }

  /** Listens on 127.0.0.1. Port 0 means any free port. */
  async listen(port: number): Promise<void> {
    await once(this.#http.listen(port, '127.0.0.1'), 'listening');
  }

  /**
   * Returns a link that works once. Its secret is in the fragment, which browsers send to nobody.
   */
  newLink(): string {
    return `http://127.0.0.1:${(this.#http.address() as AddressInfo).port}/#login=${this.#logins.invite()}`;
  }

  close(): void {
    for (const socket of this.#sockets.clients) socket.terminate();
    this.#http.close();
    this.#http.closeAllConnections();
    this.#client.close();
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const nonce = newSecret(this.#options.random);
    const { type, text } = await this.#answer(request).catch((error: unknown) => {
      response.statusCode = statusOf(error);
      return json({ message: messageOf(error) });
    });
    response.writeHead(response.statusCode, {
      'content-type': `${type}; charset=utf-8`,
      'content-security-policy': contentPolicy(nonce),
      'cross-origin-opener-policy': 'same-origin',
      'x-content-type-options': 'nosniff',
      'referrer-policy': 'same-origin',
      'cache-control': 'no-store',
    });
    response.end(type === 'text/html' ? text.replace('$NONCE', nonce) : text);
  }

  async #answer(request: IncomingMessage): Promise<Asset> {
    checkOrigin(request);
    const { name, params } = targetOf(request);
    if (request.method !== 'POST') return this.#options.assets.get(name) ?? notFound();
    const credential = request.headers.authorization?.replace(/^Bearer /, '') ?? '';
    if (name === 'login') return json(this.#logins.logIn(credential));
    this.#logins.check(credential);
    return json(name === 'session' ? null : await (this.#calls.get(name) ?? notFound)(params));
  }

  #upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    try {
      checkOrigin(request);
      // The subprotocol is the only header that a page can set on a WebSocket.
      this.#logins.check(request.headers['sec-websocket-protocol'] ?? '');
      if (this.#sockets.clients.size >= streamsMax) throw new Refusal(503, 'Too many streams');
      const stream = { ...this.#options, ...targetOf(request) };
      this.#sockets.handleUpgrade(request, socket, head, (opened) => serveStream(opened, stream));
    } catch (error) {
      const status = statusOf(error);
      socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close\r\n\r\n`, () => socket.destroy());
    }
  }
}

function targetOf({ url = '' }: IncomingMessage): { readonly name: string; readonly params: Params } {
  const [path = '', query] = url.split('?');
  return { name: path.replace(/^\/api\//, ''), params: Object.fromEntries(new URLSearchParams(query)) };
}

function json(value: unknown): Asset {
  return { type: 'application/json', text: pageJson(value) };
}

function notFound(): never {
  throw new Refusal(404, 'No such page');
}

/**
 * Returns the HTTP status for an error. A 401 of the manager becomes 403, so that it does not look
 * like our own 401, which signs the page out.
 */
function statusOf(error: unknown): number {
  if (error instanceof Refusal) return error.status;
  if (error instanceof DaemonError) return error.status === 401 ? 403 : error.status;
  if (!(error instanceof ClusterError)) return 500;
  return error.kind === 'unavailable' ? 502 : 400;
}
