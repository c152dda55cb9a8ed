/** The demo's environments: hosts with containers, or `tscluster dev`. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { containerMap, containers, formCluster, page, type TaskRow } from '../../test/e2e/cluster.ts';
import { type DevHost, DevHosts } from '../../test/e2e/dev.ts';
import { type Host, Hosts, type Result } from '../../test/e2e/hosts.ts';
import { provideImages } from '../../test/e2e/images.ts';
import { ownImage } from './own-image.ts';

/** Runs one part of the demo, with its title, and measures it. */
export type Step = <T>(name: string, title: string, work: () => Promise<T>) => Promise<T>;

/** A host of the cluster. */
export interface Actor {
  readonly name: string;
  readonly socket: string;
  /** `tscluster ARGS` there. */
  cli(args: readonly string[], input?: string): Promise<Result>;
  /** The same; a failure throws. */
  ok(args: readonly string[], input?: string): Promise<string>;
  /** The response from a published port of this host, or undefined if there is none. */
  page(port: number): Promise<string | undefined>;
  cut(): Promise<unknown>;
  heal(): Promise<unknown>;
  /** Kills the host's daemon. */
  crash(): Promise<unknown>;
  start(): Promise<unknown>;
  logTail(): string;
}

/** The published ports of the services that run on both stages. */
interface Ports {
  readonly web: number;
  readonly hello: number;
  readonly front: number;
}

const usualPorts: Ports = { web: 8080, hello: 8081, front: 8088 };

/** A cluster of four hosts, the first three of them managers. */
export interface Stage {
  readonly runtime: 'containerd' | 'embedded';
  readonly hosts: readonly Actor[];
  readonly ports: Ports;
  /** The containers per host, as comparable text. Absent if containers do not survive a crash. */
  containers?(): Promise<string>;
  /** Shows an own image behind HTTPS. Absent if no containers run. */
  ownImage?(): Promise<void>;
  /** Makes the task's process fail. */
  fail(task: TaskRow): Promise<unknown>;
  down(): Promise<void>;
}

export const containerHosts = { prefix: 'tsd', network: '10.88.0', count: 4 };

export async function containerStage(step: Step, show: (text: string) => void): Promise<Stage> {
  const hosts = await step('hosts', 'Four hosts: network namespaces on a private bridge, one containerd', () =>
    Hosts.up(containerHosts),
  );
  const title =
    'Images: from Docker Hub where it can be reached, else built from this machine and served by a local registry';
  try {
    await step('images', title, async () => show(await provideImages(hosts)));
    await step('cluster', 'One cluster of four hosts: init, three joins with tokens', () => formCluster(hosts, 3));
  } catch (error) {
    await hosts.down();
    throw error;
  }
  return {
    runtime: 'containerd',
    hosts: hosts.hosts.map(onContainers),
    ports: usualPorts,
    containers: () => containerMap(hosts),
    ownImage: () => ownImage(hosts, (name, text, work) => step(name, text, () => work().then(show))),
    down: () => hosts.down(),
    async fail(task) {
      const host = hosts.hosts.find(({ name }) => name === task.node);
      const pid = host === undefined ? undefined : (await containers(hosts, host)).get(task.id);
      if (pid === undefined) throw new Error(`${task.name} has no container on ${task.node}`);
      process.kill(pid, 'SIGKILL');
    },
  };
}

function onContainers(host: Host): Actor {
  return {
    name: host.name,
    socket: host.socket,
    cli: (args, input) => host.cli(args, input),
    ok: (args, input) => host.ok(args, input),
    page: (port) => page(host.address, port),
    cut: () => host.cut(),
    heal: () => host.heal(),
    crash: () => host.stop('SIGKILL'),
    start: () => host.start(),
    logTail: () => host.logTail(),
  };
}

async function isFree(port: number): Promise<boolean> {
  const server = createServer().listen(port, '127.0.0.1');
  try {
    await once(server, 'listening');
  } catch {
    return false;
  }
  await once(server.close(), 'close');
  return true;
}

/** Finds a free port in steps of 100, so that no two of the usual ports lead to the same one. */
async function findFreePort(usual: number, show: (text: string) => void): Promise<number> {
  const last = usual + 700; // `tscluster dev` has 8880 for its routes
  for (let port = usual; port <= last; port += 100) {
    if (!(await isFree(port))) continue;
    if (port !== usual) show(`Port ${usual} of this machine is in use, so the demo takes ${port}.`);
    return port;
  }
  throw new Error(`port ${usual} and every hundredth up to ${last} are in use: free one for the demo to publish`);
}

/** Starts `tscluster dev`, whose published ports are this machine's own. */
export async function embeddedStage(step: Step, show: (text: string) => void): Promise<Stage> {
  const ports: Ports = {
    web: await findFreePort(usualPorts.web, show),
    hello: await findFreePort(usualPorts.hello, show),
    front: await findFreePort(usualPorts.front, show),
  };
  // The hosts' clients inherit this, and stacks/hello.yml reads it.
  process.env['HELLO_PORT'] = String(ports.hello);
  const dev = await step('cluster', 'tscluster dev --nodes 4: one cluster of four hosts in one process', () =>
    DevHosts.up(containerHosts.count),
  );
  return {
    runtime: 'embedded',
    hosts: dev.hosts.map(onDev),
    ports,
    down: () => dev.down(),
    async fail(task) {
      await dev.hosts.find(({ name }) => name === task.node)?.ask(ports.web, 'POST', '/fail');
    },
  };
}

function onDev(host: DevHost): Actor {
  const act = (action: string) => () => host.ok(['dev', action, host.name]);
  return {
    name: host.name,
    socket: host.socket,
    cli: (args, input) => host.cli(args, input),
    ok: (args, input) => host.ok(args, input),
    page: (port) => host.ask(port),
    cut: act('cut'),
    heal: act('heal'),
    crash: act('stop'),
    start: act('start'),
    logTail: () => host.logTail(),
  };
}
