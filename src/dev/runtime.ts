/**
 * The runtime of a node without containers. A task is a page, a log and an exit code in this
 * process. No image runs and nothing is isolated, but managers and agents see the behaviour of a
 * real runtime.
 */
import { type Clock, sleep } from '../lib/clock.ts';
import type { Random } from '../lib/random.ts';
import type { BlobStore } from '../model/images/blob-store.ts';
import type { AssignedTask, LogLine, LogQuery } from '../model/messages/assignment.ts';
import type { ProcessInfo, Usage } from '../model/messages/node-stream.ts';
import type { NodeDescription } from '../model/objects.ts';
import type { PortConfig } from '../model/spec.ts';
import { hostPortsOf } from '../model/values/ports.ts';
import { expandTemplate } from '../model/values/template.ts';
import { TemplateBudget } from '../model/values/template-budget.ts';
import { templateContext } from '../tasks/name.ts';
import { MemoryExecutor, type MemoryProcess } from '../worker/executor/memory.ts';
import { MemoryVolumes } from '../worker/executor/memory-volumes.ts';
import type {
  Connection,
  Controller,
  Dependencies,
  ExecOptions,
  Execution,
  Executor,
} from '../worker/executor/port.ts';
import { Mesh } from './mesh.ts';
import { processMeter } from './meter.ts';
import type { PageOwner } from './page.ts';
import type { PublishedPorts } from './ports.ts';
import { commandOf, runProgram } from './program.ts';

export interface EmbeddedRuntimeOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly description: NodeDescription;
  readonly ports: PublishedPorts;
  readonly blobs?: BlobStore;
}

/** A simulated health check passes after this time. */
const healthyMs = 1_000;

export class EmbeddedRuntime implements Executor {
  readonly networks: Mesh;
  readonly blobs: BlobStore | undefined;
  readonly volumes: MemoryVolumes;
  readonly meter = processMeter(() => this.#containers.running());
  readonly #options: EmbeddedRuntimeOptions;
  readonly #containers: MemoryExecutor;
  /** The pages of the running tasks. */
  readonly #pages = new Map<string, PageOwner>();
  readonly #hostPorts = new Map<string, PortConfig[]>();

  constructor(options: EmbeddedRuntimeOptions) {
    const { clock, random, description, ports } = options;
    this.#options = options;
    this.blobs = options.blobs;
    this.#containers = new MemoryExecutor({
      clock,
      random,
      description,
      networksMs: [0, 0],
      program: (task, process) => this.#run(task, process),
    });
    this.volumes = new MemoryVolumes({ clock, description });
    this.networks = new Mesh({ clock, ports, networks: this.#containers.networks, owner: description.hostname });
  }

  async describe(): Promise<NodeDescription> {
    return { ...(await this.#containers.describe()), movesVolumes: true };
  }

  bootId(): Promise<string> {
    return this.#containers.bootId();
  }

  existing(): Promise<readonly string[]> {
    return this.#containers.existing();
  }

  async discard(taskId: string): Promise<void> {
    await this.#containers.discard(taskId);
    this.volumes.removeOf(taskId);
    this.#releasePorts(taskId);
  }

  logs(taskId: string, query: LogQuery, signal: AbortSignal): AsyncIterable<readonly LogLine[]> {
    return this.#containers.logs(taskId, query, signal);
  }

  exec(taskId: string, options: ExecOptions): Promise<Execution> {
    return this.#containers.exec(taskId, options);
  }

  attach(taskId: string, options: ExecOptions, gone: AbortSignal): Promise<Execution> {
    return this.#containers.attach(taskId, options, gone);
  }

  processes(taskId: string): Promise<readonly ProcessInfo[]> {
    return this.#containers.processes(taskId);
  }

  usage(taskId: string): Promise<Usage> {
    return this.#containers.usage(taskId);
  }

  connect(taskId: string, port: number): Promise<Connection> {
    return this.#containers.connect(taskId, port);
  }

  controller(task: AssignedTask, dependencies: Dependencies): Controller {
    const container = this.#containers.controller(task, dependencies);
    const [test = 'NONE'] = task.spec.ContainerSpec.Healthcheck?.Test ?? [];
    return {
      ...container,
      ...this.volumes.report(task, container),
      prepare: async (signal) => {
        this.#factsOf(task); // a template that cannot be expanded refuses the task
        await container.prepare(signal);
        this.volumes.use(task);
      },
      start: async (signal) => {
        await this.#takePorts(task); // not before: the task that it replaces may have them until then
        await container.start(signal);
        if (test.startsWith('CMD')) await sleep(this.#options.clock, healthyMs, signal);
      },
      shutdown: () => container.shutdown().then(() => this.volumes.release(task.id)),
      remove: () => this.discard(task.id),
      ports: () => this.#hostPorts.get(task.id) ?? [],
    };
  }

  /**
   * Cuts the power: processes vanish without an exit code, and files stay. Stop the agent first.
   */
  async losePower(): Promise<void> {
    this.#containers.reboot();
    await this.networks.destroy();
  }

  /** Returns the task's page, or undefined when the task does not run here. */
  page(taskId: string): PageOwner | undefined {
    return this.#pages.get(taskId);
  }

  /** Lists the ids of the tasks that are backends of this port on this node. */
  targetsOf(port: number): readonly string[] {
    const here = [...this.#hostPorts].filter(([, ports]) => ports.some(({ PublishedPort }) => PublishedPort === port));
    return [...here.map(([taskId]) => taskId), ...this.networks.targetsOf(port)];
  }

  #run(task: AssignedTask, process: MemoryProcess): void {
    const { description, clock } = this.#options;
    const node = description.hostname;
    const name = `${task.serviceName}.${templateContext(task, description).Task.Slot}`;
    this.#pages.set(task.id, { name, node, facts: this.#factsOf(task), write: process.write, exit: process.exit });
    process.ended.addEventListener('abort', () => {
      this.#pages.delete(task.id);
      this.volumes.release(task.id);
      this.#releasePorts(task.id);
    });
    // No image runs here, but a database is known to write as it starts.
    for (const { name: volume, isDatabase } of this.volumes.listDataVolumes(task))
      if (isDatabase) this.volumes.contents.set(volume, name);
    void runProgram(task, process, clock);
  }

  /**
   * Collects what the task's page shows. Errors: `invalid` for a template that cannot be expanded.
   */
  #factsOf(task: AssignedTask): PageOwner['facts'] {
    const { Image, Env = [], Secrets = [], Configs = [], Hostname = '' } = task.spec.ContainerSpec;
    const budget = new TemplateBudget();
    const context = templateContext(task, this.#options.description);
    return {
      service: [task.serviceName],
      task: [task.id],
      hostname: [Hostname === '' ? task.id.slice(0, 12) : expandTemplate(Hostname, context, 'hostname')],
      image: [Image],
      command: commandOf(task).join(' ').split('\n', 1).filter(Boolean), // scripts are long
      env: Env.map((entry) => expandTemplate(entry, context, 'env', budget)),
      secret: Secrets.map(({ SecretName }) => SecretName),
      config: Configs.map(({ ConfigName }) => ConfigName),
    };
  }

  /** Reserves all of the task's ports, or none. */
  async #takePorts({ id, endpoint }: AssignedTask): Promise<void> {
    if (this.#hostPorts.has(id)) return;
    const taken: PortConfig[] = [];
    this.#hostPorts.set(id, taken);
    try {
      for (const { port, protocol, target } of hostPortsOf(endpoint)) {
        const bound = protocol === 'tcp' ? await this.#options.ports.acquire(port, id) : port;
        taken.push({ Protocol: protocol, TargetPort: target, PublishedPort: bound, PublishMode: 'host' });
      }
    } catch (error) {
      this.#releasePorts(id);
      throw error;
    }
  }

  #releasePorts(taskId: string): void {
    const taken = this.#hostPorts.get(taskId) ?? [];
    this.#hostPorts.delete(taskId);
    for (const { PublishedPort = 0 } of taken) this.#options.ports.release(PublishedPort, taskId);
  }
}
