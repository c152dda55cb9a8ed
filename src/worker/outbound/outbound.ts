/**
 * Connections to servers outside the cluster: registries, log servers and volume plugins. `send`
 * goes through the host's proxy, and TLS trusts the host's CAs. Nodes never reach each other this
 * way.
 */
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { Agent, type ClientRequestArgs, type IncomingMessage, request as startRequest } from 'node:http';
import { createConnection, isIP, type Socket } from 'node:net';
import { callbackify } from 'node:util';
import { abortable } from '../../lib/abortable.ts';
import type { Clock } from '../../lib/clock.ts';
import { basicOf, connectToAny, makeProxyHeaders, startTls, tunnel } from '../../lib/connect.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { type Environment, hostOf, portOf, proxyFor } from '../../model/networks/proxy.ts';
import { connectionError, connectionText, type HttpResponse, responseOf } from './http.ts';
import { filesIn, secureContext, type TlsFiles } from './trust.ts';

export type Lookup = (host: string) => Promise<readonly string[]>;

export const systemLookup: Lookup = async (host) => (await lookup(host, { all: true })).map(({ address }) => address);

export interface OutboundOptions {
  readonly clock: Clock;
  readonly env?: Environment;
  readonly lookup?: Lookup;
}

export interface Server {
  readonly host: string;
  readonly port: number;
  /** Undefined = plain TCP. */
  readonly tls?: TlsSettings | undefined;
}

interface TlsSettings extends TlsFiles {
  /** Accepts any certificate. */
  readonly isUnverified?: boolean;
}

export interface HttpTrust {
  /** Accepts any certificate. */
  readonly isUnverified?: boolean;
  /** A folder of `certs.d`, for its CAs. */
  readonly certsFolder?: string;
  /** Also shows the client certificate in that folder. */
  readonly showsCertificate?: boolean;
}

export interface HttpRequest {
  readonly method: 'GET' | 'HEAD' | 'POST';
  /** A user and password in it are sent, unless `headers` has an `Authorization`. */
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
  readonly trust?: HttpTrust;
  readonly signal?: AbortSignal | undefined;
}

/**
 * The time for connecting and for the head of the answer. A cache may fetch a whole layer before it
 * answers.
 */
const answerTimeoutMs = 60_000;
const connectTimeoutMs = 15_000;
/**
 * How long an idle connection is kept. That is shorter than the five seconds after which many
 * servers close it.
 */
const idleConnectionMs = 4_000;
const unknownCaCodes = /^(UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)|(DEPTH_ZERO_)?SELF_SIGNED_CERT)/;

export class Outbound {
  readonly #clock: Clock;
  readonly #env: Environment;
  readonly #lookup: Lookup;
  readonly #pool = new Pool({ keepAlive: true, timeout: idleConnectionMs });

  constructor({ clock, env = process.env, lookup = systemLookup }: OutboundOptions) {
    this.#clock = clock;
    this.#env = env;
    this.#lookup = lookup;
  }

  async addresses(host: string): Promise<readonly string[]> {
    return isIP(host) === 0 ? this.#lookup(host) : [host];
  }

  /** Opens a direct connection, whatever the proxy variables say. */
  async connect({ host, port, tls }: Server, signal: AbortSignal): Promise<Socket> {
    const options = tls === undefined ? undefined : await this.#tlsOptions(tls);
    const addresses = await abortable(this.addresses(host), signal);
    const open = (address: string) => createConnection({ host: address, port, noDelay: true });
    const socket = await connectToAny(this.#clock, addresses, open, signal);
    return options === undefined ? socket : startTls(socket, host, options, signal);
  }

  /** Opens a connection to a unix socket. */
  connectLocal(path: string, signal: AbortSignal): Promise<Socket> {
    return connectToAny(this.#clock, [path], () => createConnection({ path }), signal);
  }

  /** Sends one request, and follows no redirect. Errors: `unavailable` when no answer came. */
  async send(request: HttpRequest): Promise<HttpResponse> {
    const { url, method, trust = {}, signal } = request;
    if (!/^https?:$/.test(url.protocol))
      throw new ClusterError('failed_precondition', `unsupported scheme ${url.protocol}`);
    const proxy = proxyFor(url, this.#env);
    // Proxies commonly refuse tunnels to port 80, so plain requests are handed to them.
    const relay = url.protocol === 'http:' ? proxy : undefined;
    const route: Route = {
      key: JSON.stringify([url.origin, trust]),
      open: () => this.#open(request, proxy),
    };
    const headers = {
      ...defined({ Authorization: basicOf(url) }),
      ...request.headers,
      ...makeProxyHeaders(relay),
      Host: url.host,
      'User-Agent': 'tscluster',
    };
    const path = `${relay === undefined ? '' : url.origin}${url.pathname}${url.search}`;
    let cancel = () => {};
    try {
      const options: RoutedRequest = { agent: this.#pool, route, method, path, headers, ...defined({ signal }) };
      const outgoing = startRequest(options).end(request.body);
      outgoing.on('error', () => {}); // after the head of the answer, its body fails too
      cancel = this.#clock.timer(answerTimeoutMs, () => outgoing.destroy(new Error('timeout: no answer')));
      const [message] = (await once(outgoing, 'response')) as [IncomingMessage];
      if (relay === undefined || message.statusCode !== 407) return responseOf(this.#clock, message, url);
      message.destroy();
      throw new Error(`proxy ${relay.host}: answered 407 ${message.statusMessage}`);
    } catch (error) {
      if (signal?.aborted) throw new ClusterError('cancelled', 'the request was cancelled', { cause: error });
      throw connectionError(url, error);
    } finally {
      cancel();
    }
  }

  async #open({ url, trust = {}, signal: given }: HttpRequest, proxy: URL | undefined): Promise<Socket> {
    const limit = new AbortController();
    const cancel = this.#clock.timer(connectTimeoutMs, () => limit.abort());
    const signal = given === undefined ? limit.signal : AbortSignal.any([given, limit.signal]);
    const failure = (error: unknown, who: string, folder?: string) => {
      if (error instanceof ClusterError) return error;
      const cause = error as NodeJS.ErrnoException;
      const places = `${folder === undefined ? '' : `${folder}/ca.crt or to `}the system's CAs`;
      const advice = unknownCaCodes.test(cause.code ?? '') ? `: add its CA to ${places} on this node` : '';
      const text = limit.signal.aborted ? 'timeout: no connection' : connectionText(cause);
      return connectionError(url, new Error(`${who}${text}${advice}`, { cause }));
    };
    try {
      const tls = url.protocol === 'https:' ? await settingsOf(trust) : undefined;
      const server = { host: hostOf(url), port: portOf(url), tls };
      if (proxy === undefined) return await this.connect(server, signal);
      const options = tls === undefined ? undefined : await this.#tlsOptions(tls);
      const socket = await this.#through(proxy, url, signal).catch((error: unknown) => {
        throw failure(error, `proxy ${proxy.host}: `);
      });
      return options === undefined ? socket : await startTls(socket, server.host, options, signal);
    } catch (error) {
      throw failure(error, '', trust.certsFolder);
    } finally {
      cancel();
    }
  }

  async #through(proxy: URL, url: URL, signal: AbortSignal): Promise<Socket> {
    const tls = proxy.protocol === 'https:' ? {} : undefined;
    const socket = await this.connect({ host: hostOf(proxy), port: portOf(proxy), tls }, signal);
    if (url.protocol === 'http:') return socket;
    return tunnel(socket, `${url.hostname}:${portOf(url)}`, makeProxyHeaders(proxy), signal);
  }

  async #tlsOptions(tls: TlsSettings) {
    return { secureContext: await secureContext(tls, this.#env), rejectUnauthorized: tls.isUnverified !== true };
  }
}

async function settingsOf({ certsFolder, showsCertificate, isUnverified = false }: HttpTrust): Promise<TlsSettings> {
  const files = certsFolder === undefined ? {} : await filesIn(certsFolder);
  return showsCertificate === true
    ? { ...files, isUnverified }
    : { moreCaFiles: files.moreCaFiles ?? [], isUnverified };
}

interface Route {
  /** Requests with the same key may share a connection. */
  readonly key: string;
  open(): Promise<Socket>;
}

type RoutedRequest = ClientRequestArgs & { readonly route: Route };

/** Keeps connections between requests. Each request brings the way to open a new one. */
class Pool extends Agent {
  override getName(options: RoutedRequest): string {
    return options.route.key;
  }

  override createConnection(options: ClientRequestArgs, done?: (error: Error | null, socket: Socket) => void) {
    if (done !== undefined) callbackify((options as RoutedRequest).route.open)(done);
    return undefined;
  }
}
