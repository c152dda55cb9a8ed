/**
 * `GET /metrics` for Prometheus, on a port of its own that serves nothing else. Like Docker's, it
 * has no authentication. It asks no other node, and does no work before the first scrape.
 */

import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Clock } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { measureMemory } from '../lib/memory.ts';
import type { ManagerBackend, NodeBackend } from '../model/messages/control.ts';
import { type RouteAnswers, statusClasses } from '../model/routes/proxy.ts';
import { factsOf } from '../problems/facts.ts';
import { problemsOf } from '../problems/index.ts';
import type { AgentActivity } from '../worker/agent/agent.ts';
import type { Meter } from '../worker/executor/port.ts';
import { certificateMetrics } from './certificates.ts';
import { nodeMetrics, raftMetrics, serviceMetrics, taskMetrics } from './cluster.ts';
import { containerMetrics } from './containers.ts';
import { Failures } from './failures.ts';
import { problemMetrics } from './problems.ts';
import { counter, gauge, type Sample } from './text.ts';

export interface MetricsOptions {
  /** `agent` gives undefined outside a cluster. */
  readonly node: Pick<NodeBackend, 'info' | 'manager'> & { agent(): AgentActivity | undefined };
  readonly meter: Meter;
  /** Returns the counts of the answers of this node's proxy. */
  readonly routeAnswers?: () => Promise<RouteAnswers>;
  readonly clock: Clock;
}

/** Requests share one rendered page for this long, because anyone who reaches the port may ask. */
const pageMs = 1_000;
const connectionsMax = 32;
const requestLimitMs = 10_000;

export class MetricsServer {
  readonly #options: MetricsOptions;
  readonly #server = createServer({ requestTimeout: requestLimitMs }, (...call) => void this.#answer(...call));
  readonly #failures = new WeakMap<ManagerBackend, Failures>();
  #page: { readonly at: number; readonly bytes: Promise<Buffer> } | undefined;

  constructor(options: MetricsOptions) {
    this.#options = options;
    this.#server.maxConnections = connectionsMax;
    this.#server.timeout = requestLimitMs;
    this.#server.on('error', () => {}); // a failed accept loses one scrape
  }

  /** Starts to listen, and returns the port. Errors: `failed_precondition`. */
  async listen(host: string, port: number): Promise<number> {
    try {
      await once(this.#server.listen({ host, port }), 'listening');
      return (this.#server.address() as AddressInfo).port;
    } catch (cause) {
      const message = `Cannot serve metrics: ${messageOf(cause)}. Choose another --metrics-addr`;
      throw new ClusterError('failed_precondition', message, { cause });
    }
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #answer({ method, url = '' }: IncomingMessage, response: ServerResponse): Promise<void> {
    if (url.split('?')[0] !== '/metrics' || (method !== 'GET' && method !== 'HEAD'))
      return void response.writeHead(404).end('This port serves only GET /metrics.\n');
    const at = this.#options.clock.monotonic();
    if (this.#page === undefined || at - this.#page.at >= pageMs) this.#page = { at, bytes: this.#render() };
    try {
      const bytes = await this.#page.bytes;
      response.writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' }).end(bytes);
    } catch (error) {
      response.writeHead(500).end(`${messageOf(error)}\n`);
    }
  }

  async #render(): Promise<Buffer> {
    const { node, clock } = this.#options;
    const parts = [ownMetrics(node), await containerMetrics(node.agent()?.tasks() ?? [], this.#options)];
    // A proxy that fails is among the node's problems, and must not cost the other metrics.
    parts.push(answerMetrics((await this.#options.routeAnswers?.().catch(() => undefined)) ?? {}));
    const manager = node.manager();
    if (manager !== undefined) {
      const info = node.info();
      parts.push(raftMetrics(manager, info.nodeId), problemMetrics(problemsOf(factsOf(manager, info, clock.now()))));
    }
    if (manager !== undefined && isFresh(manager)) {
      const { view } = manager;
      const services = await serviceMetrics(view, { failures: this.#failuresOf(manager), clock });
      parts.push(services, nodeMetrics(view, clock.now()), taskMetrics(view), certificateMetrics(view, clock.now()));
    }
    return Buffer.from(parts.join(''));
  }

  /**
   * Returns the manager's counts of failures, and begins to count at the first call. The
   * subscription ends with the manager's store.
   */
  #failuresOf(manager: ManagerBackend): Failures {
    const known = this.#failures.get(manager);
    if (known !== undefined) return known;
    const failures = new Failures(manager.view);
    manager.onCommit((events) => {
      for (const event of events) failures.record(event);
    });
    this.#failures.set(manager, failures);
    return failures;
  }
}

function ownMetrics(node: MetricsOptions['node']): string {
  const { nodeId, clusterId } = node.info();
  const streams = Object.entries(node.agent()?.streams() ?? {}).map(([kind, count]): Sample => [{ kind }, count]);
  const { user, system } = process.cpuUsage();
  return [
    gauge('swarm_node_info', 'The ids of this node and its cluster.', [[{ node_id: nodeId, swarm_id: clusterId }, 1]]),
    gauge('swarm_node_manager', '1 if this node is a manager.', Number(node.manager() !== undefined)),
    gauge('tscluster_open_streams', 'Streams to containers of this node.', streams),
    counter('process_cpu_seconds_total', 'CPU time of the daemon.', (user + system) / 1e6),
    gauge('process_resident_memory_bytes', 'Memory of the daemon.', measureMemory()),
  ].join('');
}

function answerMetrics(answers: RouteAnswers): string {
  const samples = Object.entries(answers).flatMap(([route, counts]) =>
    statusClasses.map((code): Sample => [{ route, code }, counts[code]]),
  );
  return counter('tscluster_route_responses_total', "Answers of this node's proxy, by status class.", samples);
}

/**
 * Whether the manager's copy of the store is current. The old numbers of a manager that is cut off
 * would hide what the other managers report.
 */
function isFresh(manager: ManagerBackend): boolean {
  try {
    manager.assertFresh();
    return true;
  } catch {
    return false;
  }
}
