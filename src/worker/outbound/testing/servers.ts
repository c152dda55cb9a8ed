/** Servers on loopback for one test: HTTP and HTTPS under any name, a proxy, and a company's CA. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type OutgoingHttpHeaders, request, type Server } from 'node:http';
import { createServer as createTlsServer, type ServerOptions } from 'node:https';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { onTestFinished } from 'vitest';
import { createRequest, generateKey, issueLeaf } from '../../../pki/certificate.ts';
import { createAuthority } from '../../../pki/root.ts';

/** Resolves every name to this machine. */
export const localhost = async () => ['127.0.0.1'];

export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'tsc-outbound-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

export function testCa() {
  const authority = createAuthority(Date.now());
  const systemFile = join(temporaryFolder(), 'system.crt');
  return {
    pem: authority.certPem,
    /** The file for `SSL_CERT_FILE`. It has the CA after `install`. */
    systemFile,
    install: () => writeFileSync(systemFile, authority.certPem),
    issue(name: string) {
      const key = generateKey();
      const subject = { clusterId: 'company', unit: 'it', commonName: name, names: [name] };
      const life = { now: Date.now(), lifeMs: 86_400_000 };
      const usages = ['serverAuth', 'clientAuth'] as const;
      return { key, cert: issueLeaf(authority, { csrPem: createRequest(key), usages, ...subject, ...life }) };
    },
  };
}

export interface Seen {
  readonly method: string;
  readonly path: string;
  readonly authorization: string | undefined;
  readonly headers: IncomingMessage['headers'];
  readonly body: string;
  /** The name in the client's certificate. */
  readonly client: unknown;
}

export type Answer = readonly [status: number, body?: string | object, headers?: OutgoingHttpHeaders];

export async function serve(name: string, answer: (request: Seen) => Answer | Promise<Answer>, tls?: ServerOptions) {
  const seen: Seen[] = [];
  const server = tls === undefined ? createServer() : createTlsServer(tls);
  server.on('request', async (incoming: IncomingMessage, response) => {
    const { method = '', url: path = '', headers } = incoming;
    const client = tls && (incoming.socket as TLSSocket).getPeerCertificate().subject?.CN;
    const one = { method, path, headers, client, authorization: headers.authorization, body: await text(incoming) };
    seen.push(one);
    const [status, body = '', own] = await answer(one);
    response.writeHead(status, own).end(typeof body === 'string' ? body : JSON.stringify(body));
  });
  const { port, sockets } = await listen(server);
  const host = `${name}:${port}`;
  return { host, url: `${tls === undefined ? 'http' : 'https'}://${host}`, seen, sockets };
}

/**
 * Starts a proxy that takes every name for this machine. `login` is the `user:password` that it
 * asks for.
 */
export async function startProxy(login?: string, tls?: ServerOptions) {
  const seen: string[] = [];
  const admits = ({ method, url, headers }: IncomingMessage) => {
    seen.push(`${method} ${url}`);
    return login === undefined || headers['proxy-authorization'] === `Basic ${btoa(login)}`;
  };
  const server = tls === undefined ? createServer() : createTlsServer(tls);
  server.on('request', (incoming: IncomingMessage, response) => {
    if (!admits(incoming)) return void response.writeHead(407).end();
    const { port, pathname, search } = new URL(incoming.url ?? '');
    const { 'proxy-authorization': _own, ...headers } = incoming.headers;
    const onward = { host: '127.0.0.1', port, path: pathname + search, method: incoming.method, headers };
    incoming.pipe(request(onward, (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 0, answer.headers))));
  });
  server.on('connect', (incoming: IncomingMessage, client: Socket) => {
    client.on('error', () => {});
    if (!admits(incoming)) return void client.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n');
    const port = Number(incoming.url?.split(':').at(-1));
    if (port === 443) return void client.end('HTTP/1.1 403 Forbidden\r\n\r\n'); // no server of a test
    const target = connect(port, '127.0.0.1', () => {
      client.write('HTTP/1.1 200 Connection established\r\n\r\n');
      client.pipe(target).pipe(client);
    });
    target.on('error', () => client.destroy());
  });
  const { port } = await listen(server);
  return { port, url: `http://127.0.0.1:${port}`, seen };
}

async function listen(server: Server) {
  const sockets: Socket[] = [];
  server.on('connection', (socket) => sockets.push(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return { port: (server.address() as AddressInfo).port, sockets };
}
