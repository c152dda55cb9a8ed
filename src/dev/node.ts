/**
 * One node of the cluster: `tscluster daemon` with the embedded runtime. The object outlives its
 * daemon.
 */

import { arch, availableParallelism, release, totalmem } from 'node:os';
import { join } from 'node:path';
import type { FastifyInstance } from 'fastify';
import { createApi, listen } from '../api/index.ts';
import type { Clock } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import { version } from '../lib/installation.ts';
import type { Log } from '../lib/log.ts';
import type { Random } from '../lib/random.ts';
import type { NodeDescription } from '../model/objects.ts';
import { devRoutePortLabel } from '../model/routes/proxy.ts';
import { ClusterNode } from '../node/member/cluster-node.ts';
import type { Route } from '../rpc/port.ts';
import { createFileTaskDb } from '../worker/agent/tasks/task-db-file.ts';
import { FolderBlobs } from './blobs.ts';
import type { PublishedPorts } from './ports.ts';
import { EmbeddedRuntime } from './runtime.ts';

export interface DevNodeOptions {
  readonly name: string;
  readonly dir: string;
  /** The address at which other nodes reach this node: a port of this machine. */
  readonly addr: string;
  readonly route: Route;
  readonly ports: PublishedPorts;
  readonly routePort: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly onFatal: (error: Error) => void;
}

export class DevNode {
  readonly name: string;
  readonly addr: string;
  readonly runtime: EmbeddedRuntime;
  readonly #options: DevNodeOptions;
  #daemon: { readonly node: ClusterNode; readonly api: FastifyInstance } | undefined;

  constructor(options: DevNodeOptions) {
    const { name, addr, clock, random, ports } = options;
    this.#options = options;
    this.name = name;
    this.addr = addr;
    const blobs = new FolderBlobs(join(options.dir, name, 'images'));
    this.runtime = new EmbeddedRuntime({ clock, blobs, random, ports, description: describe(options) });
  }

  /** The path of the API's socket. */
  get socket(): string {
    return join(this.#options.dir, `${this.name}.sock`);
  }

  /** The node's daemon, or undefined while the node is off. */
  get daemon(): ClusterNode | undefined {
    return this.#daemon?.node;
  }

  async start(): Promise<void> {
    if (this.#daemon !== undefined) return;
    const { clock, log } = this.#options;
    const node = this.#clusterNode();
    const api = createApi({ node, clock, log: log.part('api'), version });
    this.#daemon = { node, api };
    await node.start();
    await listen(api, this.socket);
  }

  /** Ends the daemon and everything that runs; what is on disk stays. */
  async stop(): Promise<void> {
    const daemon = this.#daemon;
    this.#daemon = undefined;
    await daemon?.api.close();
    await daemon?.node.stop();
    await this.runtime.losePower();
  }

  #clusterNode(): ClusterNode {
    const { name, dir, addr, route, clock, random, log, onFatal } = this.#options;
    const dataDir = join(dir, name);
    return new ClusterNode({
      dataDir,
      listenAddr: addr,
      advertiseAddr: addr,
      route,
      clock,
      random,
      log,
      onFatal,
      worker: {
        executor: this.runtime,
        network: this.runtime.networks,
        openTaskDb: () => createFileTaskDb({ path: join(dataDir, 'tasks') }),
      },
      machine: {
        hostname: name,
        version,
        dataDir,
        ...platform,
        kernel: release(),
        cgroupVersion: '2',
        cpus: availableParallelism(),
        memoryBytes: totalmem(),
        runtime: { name: 'embedded', version, snapshotter: 'none' },
        registryMirrors: [],
        insecureRegistries: [],
      },
      // No registry is asked, so images have neither a digest nor a platform.
      resolveImage: async () => ({ mediaType: '', digest: '', size: 0, platforms: [] }),
      login: () =>
        Promise.reject(new ClusterError('unimplemented', '`tscluster dev` pulls no images and asks no registry')),
    });
  }
}

/**
 * The nodes' platform. The system is always `linux`, because constraints in stack files ask for it.
 */
const platform = { architecture: { x64: 'x86_64', arm64: 'aarch64' }[arch() as string] ?? arch(), os: 'linux' };

/** Describes a node. Each node claims all the CPUs and memory of the machine. */
function describe({ name: hostname, routePort }: DevNodeOptions): NodeDescription {
  return {
    hostname,
    platform,
    resources: { NanoCPUs: availableParallelism() * 1e9, MemoryBytes: totalmem() },
    engine: { version, labels: { [devRoutePortLabel]: `${routePort}` }, plugins: [{ type: 'Volume', name: 'local' }] },
  };
}
