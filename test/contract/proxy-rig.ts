/** The proxy's part of the driver with a real HAProxy. Proxy and tasks listen on this machine's loopback. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { onTestFinished } from 'vitest';
import { WebSocket, WebSocketServer } from 'ws';
import { silentLog } from '../../src/lib/log.ts';
import { SerialQueue } from '../../src/lib/serial-queue.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { emptyNetworkState, type NetworkState } from '../../src/model/networks/network.ts';
import type { SiteRecord, SiteRoute } from '../../src/model/routes/proxy.ts';
import { createRequest, generateKey, issueLeaf } from '../../src/pki/certificate.ts';
import { createAuthority } from '../../src/pki/root.ts';
import type { PastFolder } from '../../src/worker/logs/past/folder.ts';
import { withNumbers } from '../../src/worker/network/host/reserve-port.ts';
import { ProxyPart, proxyFolderName } from '../../src/worker/network/proxy/index.ts';
import { proxyPids } from '../../src/worker/network/proxy/process.ts';
import { ProxySocket } from '../../src/worker/network/proxy/socket.ts';
import { recordReaders } from '../../src/worker/network/readers.ts';
import { sharedMemory } from '../../src/worker/system/memory-folder.ts';

export const root = createAuthority(Date.now());
const memory = (await sharedMemory()) ?? '';

export function pemFor(host: string, keyPem = generateKey(), csrPem = createRequest(keyPem)): string {
  const subject = { clusterId: 'c', unit: 'u', commonName: 'site', names: [host], usages: ['serverAuth'] } as const;
  return `${issueLeaf(root, { ...subject, csrPem, now: Date.now(), lifeMs: 86_400_000 })}\n${keyPem}`;
}

export const serialOf = ({ pem = '' }: SiteRecord) => new X509Certificate(pem).serialNumber;

export async function listen(server: Server, port = 0, host = '127.0.0.1'): Promise<number> {
  await once(server.listen(port, host), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

export interface Answer {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: string;
  readonly serial: string | undefined;
}

/** Task N has the address 127.0.1.N, and echoes requests. Tasks above 4 refuse connections. */
export class Rig {
  readonly clock = new VirtualClock();
  readonly stateDir = mkdtempSync(join(tmpdir(), 'tsc-proxy-'));
  readonly program = join(this.stateDir, 'haproxy');
  readonly socket = new ProxySocket(join(memory, proxyFolderName(this.stateDir)), this.clock);
  readonly ports = { http: 0, https: 0, task: 0 };
  /** `METHOD URL` of what has reached a task. */
  readonly seen: string[] = [];
  readonly #queue = new SerialQueue();
  /** By the number of a task. */
  releases: Record<number, string> = {};
  part!: ProxyPart;
  state: NetworkState = emptyNetworkState;
  problems: readonly string[] = [];

  static async up(silenceMs?: number): Promise<Rig> {
    const rig = new Rig();
    const free = await withNumbers([0, 0, 0].map((port) => ({ port, protocol: 'tcp', target: 1 })));
    [rig.ports.http, rig.ports.https, rig.ports.task] = free.map(({ port }) => port);
    for (const task of [1, 2, 3, 4]) await rig.#startTask(task);
    rig.install();
    rig.startDaemon(silenceMs);
    onTestFinished(async () => {
      await rig.#queue.run(() => rig.part.destroy());
      rmSync(rig.stateDir, { recursive: true });
    });
    return rig;
  }

  install(script = 'exec haproxy "$@"'): void {
    writeFileSync(this.program, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  startDaemon(silenceMs = 300_000, pastFolder?: PastFolder): void {
    const { stateDir, clock, program, ports } = this;
    const setup = { addresses: ['127.0.0.1'], ports, silenceMs };
    this.part = new ProxyPart({
      stateDir,
      clock,
      program,
      setup,
      pastFolder,
      log: silentLog,
      again: () => void this.sync(),
    });
  }

  site(host: string, ...routes: readonly Partial<SiteRoute>[]): SiteRecord {
    const usual = { serviceId: 'web', path: '', port: this.ports.task, strip: false, protocol: 'http', secure: true };
    const all = (routes.length === 0 ? [{}] : routes).map((route) => ({ ...usual, ...route }) as SiteRoute);
    return { host, routes: all, ...(all[0]?.secure ? { pem: pemFor(host) } : {}) };
  }

  /** `tasks`: the active ones by service. Returns the problems. */
  apply(sites: readonly SiteRecord[], tasks: Record<string, number[]> = { web: [1] }, more: object = {}) {
    const records = Object.entries(tasks).flatMap(([serviceId, numbers]) =>
      numbers.map((n) => ({
        taskId: `t${n}`,
        nodeId: 'n',
        serviceId,
        gateway: `127.0.1.${n}`,
        active: true,
        release: this.releases[n],
      })),
    );
    this.state = {
      ...emptyNetworkState,
      peers: new Map([['n', { nodeId: 'n', gatewaySubnet: '127.0.1.0/24' }]]),
      tasks: new Map(records.map((task) => [task.taskId, task])),
      ...(sites.length === 0 ? {} : { sites: new Map(sites.map((site) => [site.host, recordReaders.sites(site)])) }),
      ...more,
    } as NetworkState;
    return this.sync(false);
  }

  sync(full = true): Promise<readonly string[]> {
    return this.#queue.run(async () => {
      const problems = await this.part.sync({ state: this.state, sandboxes: new Map() }, { full });
      this.problems = problems.map(({ message }) => message);
      return this.problems;
    });
  }

  /** Lets a second pass between two syncs. */
  tick(): Promise<unknown> {
    return this.#queue.run(async () => this.clock.advance(1_000));
  }

  pids(): Promise<readonly number[]> {
    return proxyPids(this.socket.dir);
  }

  /** The path is sent as it is. */
  request(url: string, options: https.RequestOptions = {}): http.ClientRequest {
    const [, scheme, host, path] = /^(https?):\/\/([^/]+)(.*)/.exec(url) ?? [];
    const to = { host: '127.0.0.1', port: this.ports[scheme], path: path || '/', servername: host, ca: root.certPem };
    const headers = { host, ...(options.headers as object) };
    return (scheme === 'https' ? https : http).request({ ...to, agent: false, ...options, headers });
  }

  async ask(url: string, options: https.RequestOptions = {}): Promise<Answer> {
    const [response] = await once(this.request(url, options).end(options.method === 'POST' ? 'x' : ''), 'response');
    const serial = (response.socket as TLSSocket).getPeerCertificate?.().serialNumber;
    return { status: response.statusCode, headers: response.headers, serial, body: await text(response) };
  }

  async status(url: string, options?: https.RequestOptions): Promise<number> {
    return (await this.ask(url, options)).status;
  }

  /** What the task got. */
  async echo(url: string, options?: https.RequestOptions) {
    return JSON.parse((await this.ask(url, options)).body) as { task: number; url: string; headers: object };
  }

  /** Logs more than the ring of requests holds. Each brace takes three bytes there. */
  async overrunRing(): Promise<void> {
    const agent = new http.Agent({ keepAlive: true });
    const headers = { 'user-agent': '{'.repeat(200), referer: '{'.repeat(200) };
    for (let count = 0; count < 1_600; count++)
      await this.ask(`http://other.test/${'x'.repeat(900)}`, { agent, headers });
    agent.destroy();
  }

  async webSocket(host: string, more: https.RequestOptions = {}) {
    const options = { servername: host, ca: root.certPem, headers: { host }, ...more };
    const socket = new WebSocket(`wss://127.0.0.1:${this.ports.https}/`, options);
    await once(socket, 'open');
    const closed = new Promise((resolve) => socket.on('close', () => resolve(false)).on('error', () => {}));
    const echoes = () => {
      socket.send('x', () => {});
      return Promise.race([closed, once(socket, 'message').then(() => true)]);
    };
    return { closed, echoes };
  }

  /** Clients that never repeat a request, with and without keep-alive. */
  load(url: string, more: https.RequestOptions = {}) {
    const outcomes = new Set<string>();
    let isRunning = true;
    const lanes = [true, true, false].map(async (keepAlive) => {
      const options = { agent: new https.Agent({ keepAlive }), method: 'POST', ...more };
      while (isRunning) outcomes.add(await this.status(url, options).then(String, String));
      options.agent.destroy();
    });
    const stop = async () => {
      isRunning = false;
      await Promise.all(lanes);
      return [...outcomes];
    };
    onTestFinished(async () => void (await stop()));
    return stop;
  }

  async #startTask(task: number): Promise<void> {
    const server = http.createServer((request, response) => {
      const { method, url, headers } = request;
      this.seen.push(`${method} ${url}`);
      if (url === '/crash' && task === 1) return void request.socket.end();
      if (url === '/stream') return void request.pipe(response);
      if (url === '/silent') return;
      if (url === '/events') return void response.writeHead(200, { 'content-type': 'text/event-stream' }).write(':\n');
      response.statusCode = url === '/500' ? 500 : 200;
      request.resume().on('end', () => response.end(JSON.stringify({ task, url, headers })));
    });
    new WebSocketServer({ server }).on('connection', (socket) => socket.on('message', (data) => socket.send(data)));
    await listen(server, this.ports.task, `127.0.1.${task}`);
  }
}
