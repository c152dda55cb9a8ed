/** The demo's environments: hosts with containers, or `tscluster dev`. */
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

/** A cluster of four hosts, the first three of them managers. */
export interface Stage {
  readonly runtime: 'containerd' | 'embedded';
  readonly hosts: readonly Actor[];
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

/** On the embedded runtime published ports are this machine's own. */
async function assertFree(ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    const server = createServer();
    const isFree = await new Promise((resolve) => {
      server.once('error', () => resolve(false)).listen(port, '127.0.0.1', () => resolve(true));
    });
    server.close();
    if (isFree === false)
      throw new Error(`port ${port} of this machine is in use: the demo publishes it, stop what has it`);
  }
}

export async function embeddedStage(step: Step): Promise<Stage> {
  await assertFree([8080, 8081, 8088]);
  const dev = await step('cluster', 'tscluster dev --nodes 4: one cluster of four hosts in one process', () =>
    DevHosts.up(containerHosts.count),
  );
  return {
    runtime: 'embedded',
    hosts: dev.hosts.map(onDev),
    down: () => dev.down(),
    async fail(task) {
      await dev.hosts.find(({ name }) => name === task.node)?.ask(8080, 'POST', '/fail');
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
