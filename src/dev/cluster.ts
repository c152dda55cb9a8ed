/**
 * A whole cluster in this process: real managers, agents and APIs on the embedded runtime, and a
 * network that can be cut.
 */

import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type Clock, deadline } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import type { Log } from '../lib/log.ts';
import type { Random } from '../lib/random.ts';
import type { NodeRole } from '../model/spec.ts';
import { Cables } from './cables.ts';
import { DevNode } from './node.ts';
import { answerFor, type PageOwner } from './page.ts';
import { PublishedPorts } from './ports.ts';
import { usualRoutePort } from './proxy.ts';

export interface DevClusterOptions {
  /** The folder of all the cluster's files. Its path must be short, see `cables.ts`. */
  readonly dir: string;
  readonly nodes: number;
  readonly clock: Clock;
  readonly random: Random;
  /** Returns the log of a node. */
  readonly logOf: (node: string) => Log;
  readonly onFatal: (error: Error) => void;
}

const managersMax = 3;
const formLimitMs = 60_000;
const unset = { listenAddr: '', advertiseAddr: '', availability: '' };

export class DevCluster {
  readonly nodes: readonly DevNode[];
  readonly routePort: number;
  readonly #routes: Server;
  readonly #options: DevClusterOptions;
  readonly #cables: Cables;
  readonly #off = new Set<string>();
  readonly #cut = new Set<string>();
  /** How many requests each port has had, for the round robin. */
  readonly #turns = new Map<number, number>();

  private constructor(options: DevClusterOptions, addresses: readonly string[], routes: Server) {
    const { port: routePort } = routes.address() as AddressInfo;
    this.routePort = routePort;
    this.#routes = routes.on('request', (request, response) => this.#route(request, response));
    const names = new Map(addresses.map((addr, at) => [addr, `n${at + 1}`]));
    const ports = new PublishedPorts((port, request, response) => this.#answer(port, request, response));
    const { dir, clock, random, logOf, onFatal } = options;
    this.#options = options;
    this.#cables = new Cables({ dir: join(dir, 'cables'), names, isConnected: (node) => this.#isConnected(node) });
    this.nodes = [...names].map(([addr, name]) => {
      const route = this.#cables.routeOf(name);
      return new DevNode({ name, dir, addr, route, ports, routePort, clock, random, log: logOf(name), onFatal });
    });
  }

  /**
   * Starts a cluster, and resolves when every node is ready. `dir` must contain `cables` and a
   * folder for each node.
   */
  static async form(options: DevClusterOptions): Promise<DevCluster> {
    const cluster = new DevCluster(options, await freeAddresses(options.nodes), await listenForRoutes());
    try {
      await cluster.#form();
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  /**
   * The managers are the first three nodes, or else the first node alone, because two managers are
   * less available than one.
   */
  get managers(): readonly DevNode[] {
    return this.nodes.slice(0, this.nodes.length < managersMax ? 1 : managersMax);
  }

  /** Cuts the node's power: it stops answering, and its tasks end. */
  async stop(name: string): Promise<void> {
    const node = this.#node(name);
    this.#off.add(name);
    this.#cables.changed(); // first, or the node would announce its departure
    await node.stop();
  }

  /** Starts the node again from its data directory. */
  async start(name: string): Promise<void> {
    const node = this.#node(name);
    this.#off.delete(name);
    this.#cables.changed();
    try {
      await node.start();
    } catch (error) {
      await this.stop(name);
      throw error;
    }
  }

  /** Disconnects the node from the others. It keeps running, and its API answers. */
  cut(name: string): void {
    this.#cut.add(this.#node(name).name);
    this.#cables.changed();
  }

  heal(name: string): void {
    this.#cut.delete(this.#node(name).name);
    this.#cables.changed();
  }

  async close(): Promise<void> {
    for (const { name } of this.nodes) this.#off.add(name);
    this.#cables.changed();
    await Promise.all(this.nodes.map((node) => node.stop()));
    this.#cables.close();
    this.#routes.close();
    this.#routes.closeAllConnections();
  }

  #node(name: string): DevNode {
    const node = this.nodes.find((candidate) => candidate.name === name);
    if (node !== undefined) return node;
    const known = this.nodes.map((candidate) => candidate.name).join(', ');
    throw new ClusterError('not_found', `there is no node ${JSON.stringify(name)}; the nodes are ${known}`);
  }

  #isConnected(name: string): boolean {
    return !this.#off.has(name) && !this.#cut.has(name);
  }

  async #form(): Promise<void> {
    const [first, ...managers] = this.managers;
    if (first === undefined) throw new ClusterError('invalid', 'a cluster has at least one node');
    await Promise.all(this.nodes.map((node) => node.start()));
    await first.daemon?.init(unset);
    const tokens = first.daemon?.manager()?.view.cluster()?.rootCa.joinTokens;
    const join = (role: NodeRole) => async (node: DevNode) =>
      node.daemon?.join({ ...unset, remoteAddrs: [first.addr], joinToken: tokens?.[role] ?? '' });
    await Promise.all(managers.map(join('manager')));
    await Promise.all(this.nodes.slice(this.managers.length).map(join('worker')));
    await this.#untilReady(first);
  }

  #untilReady(first: DevNode): Promise<void> {
    const manager = first.daemon?.manager();
    const isReady = () =>
      [...(manager?.view.list('node') ?? [])].filter(({ status }) => status.state === 'ready').length ===
      this.nodes.length;
    const ready = new Promise<void>((resolve) => {
      const unsubscribe = manager?.onCommit(() => {
        if (!isReady()) return;
        unsubscribe?.();
        resolve();
      });
      if (isReady()) resolve();
    });
    const late = () => new ClusterError('deadline', `the nodes were not ready within ${formLimitMs / 1000} s`);
    return deadline(this.#options.clock, formLimitMs, ready, late);
  }

  /**
   * Answers a request to a published port. The host `localhost` means any reachable node, and
   * `n2.localhost` means n2. Tasks answer round robin. Without a task, the connection is closed.
   */
  #answer(port: number, request: IncomingMessage, response: ServerResponse): void {
    const wanted = /^(.+)\.localhost(:|$)/.exec(request.headers.host ?? '')?.[1];
    const connected = this.nodes.filter(({ name }) => this.#isConnected(name));
    const entries = connected.filter(({ name }) => wanted === undefined || name === wanted);
    const targets = new Set(entries.flatMap(({ runtime }) => runtime.targetsOf(port)));
    const pages = this.#pagesOf([...targets]);
    const turn = this.#turns.get(port) ?? 0;
    this.#turns.set(port, turn + 1);
    const page = pages[turn % pages.length];
    if (page === undefined) request.socket.destroy();
    else answerFor(page, request, response);
  }

  /** Answers a request for a route, through the first proxy node that can be reached. */
  #route(request: IncomingMessage, response: ServerResponse): void {
    const exchange = { request, response, pagesOf: (taskIds: readonly string[]) => this.#pagesOf(taskIds) };
    if (!this.nodes.some(({ name, runtime }) => this.#isConnected(name) && runtime.networks.proxy.answer(exchange)))
      response.writeHead(404).end('No service has this address.\n');
  }

  #pagesOf(taskIds: readonly string[]): readonly PageOwner[] {
    const connected = this.nodes.filter(({ name }) => this.#isConnected(name));
    return connected.flatMap(({ runtime }) => taskIds.flatMap((taskId) => runtime.page(taskId) ?? []));
  }
}

async function listenForRoutes(): Promise<Server> {
  const server = createServer();
  const listen = (port: number) => once(server.listen(port, '127.0.0.1'), 'listening');
  await listen(usualRoutePort).catch(() => listen(0));
  return server;
}

/**
 * Finds free ports of this machine. All ports stay open until the last one is known, so that no two
 * are the same.
 */
async function freeAddresses(count: number): Promise<readonly string[]> {
  const servers = Array.from({ length: count }, () => createServer());
  try {
    const listening = servers.map((server) => new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve)));
    await Promise.all(listening);
    return servers.map((server) => {
      const address = server.address();
      return `127.0.0.1:${typeof address === 'object' ? address?.port : ''}`;
    });
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}
