/**
 * What the bench measures: an orchestrator with three managers on three test hosts, from bare hosts
 * to none. The two differ in the daemon that is started; everything else is asked of both in the
 * same way, through the Docker Engine API of the hosts' sockets.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ApiNode, ApiSwarm, ApiTask, ApiVersion } from '../../src/client/index.ts';
import { DaemonTransport } from '../../src/client/transport.ts';
import { findProgram, notInstalled } from '../../src/worker/system/programs.ts';
import { execute, type Host, Hosts, type HostsOptions, until } from '../../test/e2e/hosts.ts';
import { call, get } from '../../test/e2e/truth.ts';
import { busyboxImage, pushImage } from '../../test/fixtures/images.ts';

export type Orchestrator = 'swarm' | 'tscluster';

/** A cluster at rest, as a test finds it. */
export interface Ground {
  /** Its manager leads; it is asked, unless its cable is pulled. */
  readonly leader: Host;
  readonly follower: Host;
  readonly hosts: Hosts;
  readonly orchestrator: Orchestrator;
  /** By digest, as Docker's client pins it: by tag, Swarm would ask the registry for every task. */
  readonly image: string;
  /** The command of this side's own client. */
  readonly client: readonly string[];
}

export interface Setting {
  /** Runs tscluster. */
  readonly command: readonly string[];
  /** tscluster's data path. Swarm cannot encrypt its published ports, so it stays as it is. */
  readonly isEncrypted?: boolean;
}

const options: HostsOptions = { prefix: 'ph', network: '10.77.0', count: 3 };

/** Why Docker Swarm cannot be measured on this machine, or undefined when it can. */
export function swarmObstacle(): string | undefined {
  const missing = ['dockerd', 'iptables'].find((name) => findProgram(name) === undefined);
  return missing === undefined ? undefined : notInstalled(missing);
}

/** What a Docker Engine makes outside the folders that it is given. */
const strays = ['/run/docker/plugins', '/run/docker', '/etc/docker/key.json'].filter((path) => !existsSync(path));

/** Ends whatever stands on the bench's hosts, and the hosts. */
export async function clearHosts(hosts = options): Promise<void> {
  await new Hosts(hosts).down();
  await execute('rm', ['-fd', ...strays]); // no folder that somebody else uses by now
}

export class Subject {
  readonly name: string;
  readonly #image: string;
  readonly #hosts: Hosts;
  readonly #client: readonly string[];

  private constructor(name: string, image: string, hosts: Hosts, client: readonly string[]) {
    this.#client = client;
    this.name = name;
    this.#image = image;
    this.#hosts = hosts;
  }

  static async up(orchestrator: Orchestrator, setting: Setting): Promise<Subject> {
    const { command, isEncrypted = false } = setting;
    const hosts = await Hosts.up(options);
    try {
      const registry = await hosts.startRegistry();
      const busybox = await busyboxImage();
      await pushImage(registry, 'library/bb:latest', busybox);
      hosts.mirrors = [registry];
      const image = `bb@${busybox.manifest.digest}`;
      const [program = '', ...args] = command;
      const start = (host: Host) =>
        orchestrator === 'swarm'
          ? startDocker(hosts, host, image)
          : host.startEngine(program, [...args, 'daemon', ...host.daemonFlags]);
      await Promise.all(hosts.hosts.map(start));
      await form(hosts.hosts, isEncrypted);
      const { Version } = await get<ApiVersion>(hosts.host(1), '/version');
      const name = orchestrator === 'swarm' ? `Docker Swarm ${Version?.replace(/\+.*/, '')}` : 'tscluster';
      return new Subject(name, image, hosts, orchestrator === 'swarm' ? ['docker'] : command);
    } catch (error) {
      const logs = hosts.hosts.map((host) => `-- last lines of ${host.name}'s daemon\n${host.logTail()}`);
      await clearHosts();
      throw new Error(`${(error as Error).message}\n${logs.join('\n')}`, { cause: error });
    }
  }

  /** Waits until every manager sees every node ready and the same leader, and no task is left. */
  settled(): Promise<Ground> {
    const { hosts } = this.#hosts;
    return until(`${this.name}: all nodes ready, no task left`, async () => {
      const [seen, ...others] = await Promise.all(hosts.map((host) => leaderSeenFrom(host, hosts.length)));
      const leader = hosts.find((host) => host.address === seen);
      const follower = hosts.find((host) => host !== leader);
      if (leader === undefined || follower === undefined || others.some((other) => other !== seen)) return undefined;
      const tasks = await get<ApiTask[]>(leader, '/tasks');
      const orchestrator = this.name === 'tscluster' ? 'tscluster' : 'swarm';
      return tasks.length === 0
        ? { leader, follower, orchestrator, hosts: this.#hosts, image: this.#image, client: this.#client }
        : undefined;
    });
  }
}

/**
 * Pulls the image, too. Each engine has a containerd of its own: sharing one would slow them down.
 */
export async function startDocker(hosts: Hosts, host: Host, image: string): Promise<void> {
  const flags = {
    host: `unix://${host.socket}`,
    'data-root': join(host.dir, 'data'),
    'exec-root': join(host.dir, 'exec'),
    pidfile: join(host.dir, 'dockerd.pid'),
    containerd: await hosts.startContainerd(host.dir),
    'containerd-namespace': host.containerdNamespace,
    'cgroup-parent': `/${host.containerdNamespace}`,
    'insecure-registry': `${hosts.outside}:5000`,
    'registry-mirror': hosts.mirrors[0],
  };
  // Its own host name, so that `node.hostname` means the same as for tscluster.
  const named = ['--uts', 'sh', '-c', 'hostname "$0" && exec dockerd "$@"', host.name];
  await host.startEngine('unshare', [...named, ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)]);
  const transport = new DaemonTransport({ kind: 'unix', path: host.socket });
  await transport.send('POST', '/images/create', { query: { fromImage: image } });
  transport.close();
  await get(host, `/images/${image}/json`); // a pull that fails is answered with status 200, too
}

/** Makes one cluster of the hosts, all managers. */
async function form([first, ...others]: readonly Host[], isEncrypted: boolean): Promise<void> {
  if (first === undefined) return;
  const ListenAddr = '0.0.0.0:2377';
  const dataPath = isEncrypted ? { TsCluster: { DataPath: 'encrypted' } } : {};
  await call(first, 'POST', '/swarm/init', { ListenAddr, AdvertiseAddr: first.address, ...dataPath });
  const { JoinTokens } = await get<ApiSwarm>(first, '/swarm');
  const known = { ListenAddr, RemoteAddrs: [`${first.address}:2377`], JoinToken: JoinTokens?.Manager };
  for (const host of others) await call(host, 'POST', '/swarm/join', { ...known, AdvertiseAddr: host.address });
}

/**
 * Address of the host whose manager leads, as the manager of `host` sees it; undefined while a node
 * is not ready.
 */
async function leaderSeenFrom(host: Host, count: number): Promise<string | undefined> {
  const nodes = await get<ApiNode[]>(host, '/nodes');
  const ready = nodes.filter(
    (node) => node.Status.State === 'ready' && node.ManagerStatus?.Reachability === 'reachable',
  );
  if (nodes.length !== count || ready.length !== count) return undefined;
  return addressOf(nodes.find((node) => node.ManagerStatus?.Leader === true));
}

export function addressOf(manager: ApiNode | undefined): string | undefined {
  return manager?.ManagerStatus?.Addr?.split(':')[0];
}
