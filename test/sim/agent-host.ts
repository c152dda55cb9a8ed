/** A simulated worker: the real agent; its disk and its containers outlive it. */
import { type Clock, sleep } from '../../src/lib/clock.ts';
import { toClusterError } from '../../src/lib/errors.ts';
import { between, type Random } from '../../src/lib/random.ts';
import type { AssignedTask, ManagerPeer } from '../../src/model/messages/assignment.ts';
import { type Agent, createAgent } from '../../src/worker/agent/agent.ts';
import {
  applyTaskDbChange,
  type StoredTask,
  type TaskDb,
  type TaskDbChange,
} from '../../src/worker/agent/tasks/task-db.ts';
import { MemoryExecutor, memoryDescription } from '../../src/worker/executor/memory.ts';
import type { Controller, Dependencies, Executor } from '../../src/worker/executor/port.ts';
import type { NetworkStateDriver } from '../../src/worker/network/network-driver.ts';
import type { HostBlobs } from './blobs.ts';
import { NodeIdentity } from './certificates.ts';
import { HostVolumes } from './data.ts';
import { createDialer } from './dialer.ts';
import { HostWatchdog } from './leases.ts';
import { ProcessClock } from './process-clock.ts';
import { Programs } from './programs.ts';
import type { Stops } from './stops.ts';
import type { World } from './world.ts';

/** Long enough to exceed any timeout that ignores the container's stop grace period. */
export const slowMs = [0, 90_000] as const;

/**
 * containerd may finish a request of a daemon that has died. But a preparation that still waits
 * this long after, as for its networks, had no process left to continue it.
 */
const outlivesMs = 1_000;
const firstProbeMs = 1_000;

export class AgentHost {
  readonly name: string;
  readonly #number: number;
  readonly #addr: string;
  readonly executor: MemoryExecutor;
  /** Set it before the start. Without one the agent samples nothing. */
  meter: Executor['meter'];
  /** Set it before the start. Without it the node has no proxy whose answers count. */
  routeAnswers: NetworkStateDriver['routeAnswers'];
  /** Set it before the start. Counts, by route, the tasks that the node's proxy reaches. */
  accepting: (() => Record<string, number>) | undefined;
  /** Set it before the start. Without them the node is never unfit. */
  probes: Executor['probes'];
  readonly #world: World;
  readonly #disk: TaskDisk;
  readonly #watchdog: HostWatchdog;
  readonly volumes: HostVolumes;
  readonly identity: NodeIdentity | undefined;
  #memoryBytes = memoryDescription.resources.MemoryBytes ?? 0;
  #managers: readonly ManagerPeer[];
  /** On disk: the last recovery of the cluster that this node knows. */
  #recoveredAt = 0;
  /** On disk: the cluster has removed this node. */
  removed = false;
  /** Absent: this host stores no images. */
  blobs: HostBlobs | undefined;
  readonly programs: Programs;
  /** The release that the daemon reports from its next start on. */
  version = memoryDescription.engine.version;
  #attempts = 0;
  #busyTasks: readonly string[] = [];
  #onBusyTasks = () => {};
  /** A power cut aborts it, which also ends the runtime's preparations. */
  #power = new AbortController();
  #process: { readonly clock: ProcessClock; readonly agent: Agent; stopped?: Promise<unknown> } | undefined;

  constructor(world: World, number: number, name = `a${number}`, disk?: HostVolumes['disk']) {
    this.name = name;
    this.#number = number;
    this.#addr = `10.1.0.${number}`;
    this.#world = world;
    const { clock, random } = world;
    const memoryBytes = () => this.#memoryBytes;
    const engine = () => ({ ...memoryDescription.engine, version: this.version });
    this.executor = new MemoryExecutor({
      clock,
      random,
      get description() {
        const resources = { ...memoryDescription.resources, MemoryBytes: memoryBytes() };
        return { ...memoryDescription, hostname: name, resources, engine: engine() };
      },
      get prepareMs() {
        return world.slowContainers ? slowMs : ([10, 800] as const);
      },
      startMs: [5, 300],
      get stopMs() {
        return world.slowContainers ? slowMs : ([5, 2_000] as const);
      },
      networksMs: [1, 200],
      program: (task, { ended }) => {
        this.programs.started(task);
        world.files.started(task, this, ended);
        world.folders.started(task, this, ended);
        world.tokens.started(task, this, ended);
      },
    });
    this.programs = new Programs(clock, this.executor);
    this.#disk = new TaskDisk(clock, random);
    this.#watchdog = new HostWatchdog(clock, this.executor);
    this.volumes = new HostVolumes(world, this.executor, disk);
    this.identity = world.root && new NodeIdentity(world, this.name, world.root);
    this.#managers = [1, 2, 3].map((manager) => ({ nodeId: `m${manager}`, addr: `m${manager}:2377` }));
  }

  get alive(): boolean {
    return this.#process !== undefined;
  }

  get clock(): ProcessClock | undefined {
    return this.#process?.clock;
  }

  /** Sessions asked for so far, over all runs. */
  get attempts(): number {
    return this.#attempts;
  }

  /** The manager in the same daemon has learnt who leads. */
  followLeader(leader: ManagerPeer | undefined): void {
    this.#process?.agent.followLeader(leader);
  }

  /** In a session, as far as the agent knows. */
  get connected(): boolean {
    return this.#process?.agent.connected() ?? false;
  }

  start(): void {
    if (this.alive || !this.#world.agents.includes(this)) return;
    const { clock: worldClock, random, network, sabotage, stops } = this.#world;
    const { networks } = this.executor;
    const clock = new ProcessClock(worldClock, this.name, { skewMs: this.#world.skewOf(this.name) });
    network.boot(this.name);
    const abandoned = new AbortController();
    void clock.killed.then(() => worldClock.timer(outlivesMs, () => abandoned.abort()));
    const over = AbortSignal.any([abandoned.signal, this.#power.signal]);
    const agent: Agent = createAgent({
      nodeId: this.name,
      addr: this.#addr,
      dialer: { dial: (addr) => ((this.#attempts += 1), createDialer(this.#world, clock).dial(addr)) },
      managers: this.#managers,
      executor: {
        ...this.volumes.addTo(
          guarded(sabotage.executor?.(this.executor, this.name) ?? this.executor, clock, stops, over),
          clock,
        ),
        watchdog: this.#watchdog,
        blobs: this.blobs?.open(clock),
        meter: this.meter,
        probes: this.probes,
      },
      network: networks && {
        ...guardedNetwork(sabotage.network?.(networks, this.name) ?? networks, clock),
        checkPort: (address, port) => clock.outside(async () => this.programs.check(address, port)),
        readListeners: (pid) => this.programs.listListeners(pid),
        routeAnswers: this.routeAnswers,
        routeProxy: this.accepting && {
          accepting: async () => this.accepting(),
          busyTasks: () => this.#busyTasks,
          onBusyTasks: (handle) => void (this.#onBusyTasks = () => clock.enter(handle)),
          announceShutdown: async () => {},
        },
      },
      db: this.#disk.open(clock),
      clock,
      random,
      log: this.#world.logOf(this.name),
      onRole: () => {},
      onManagers: (peers) => {
        this.#managers = peers;
      },
      recoveredAt: this.#recoveredAt,
      onRecovered: (recoveredAt) => {
        this.#recoveredAt = recoveredAt;
      },
      onRemoved: () => clock.outside(async () => void (this.removed = true)),
      ...this.identity?.open(clock, { agent: () => agent, managers: () => this.#managers.map(({ addr }) => addr) }),
      membership: this.removed ? 'removed' : 'member',
    });
    this.#process = { clock, agent };
    agent.start().catch((error: unknown) => this.#world.fail(`${this.name} cannot start: ${String(error)}`));
  }

  /** The daemon dies; containers keep running. */
  crash(): void {
    this.#end();
    this.#world.network.reset(this.name);
  }

  /** The host loses power: containers and unsynced writes are gone. */
  powerOff(): void {
    if (!this.#world.agents.includes(this)) return;
    this.#end();
    this.#power.abort();
    this.#power = new AbortController();
    this.executor.reboot();
    this.#watchdog.powerOff();
    this.#world.network.powerOff(this.name);
  }

  /** The daemon dies and finds its data directory empty; containers keep running. */
  loseDisk(): void {
    this.crash();
    this.#disk.wipe();
  }

  /** Returns this host as a new node: with its address and its volumes, but under another name, which is the id here. */
  makeSuccessor(): AgentHost {
    const successor = new AgentHost(this.#world, this.#number, `${this.name}b`, this.volumes.disk);
    successor.volumes.hasRsync = this.volumes.hasRsync;
    for (const path of this.volumes.paths) successor.volumes.paths.add(path);
    return successor;
  }

  /** Sets the tasks to which the node's proxy has open requests. It needs `accepting`. */
  setBusyTasks(taskIds: readonly string[]): void {
    this.#busyTasks = taskIds;
    this.#onBusyTasks();
  }

  slowDisk(slow: boolean): void {
    this.#disk.slow = slow;
  }

  /** Changes the host's memory, which the agent then reports. */
  resize(memoryBytes = memoryDescription.resources.MemoryBytes ?? 0): void {
    this.#memoryBytes = memoryBytes;
    const process = this.#process;
    process?.clock.enter(() => this.#world.run(process.agent.describe()));
  }

  /** The daemon is stopped on purpose; containers keep running. */
  async stop(): Promise<void> {
    const process = this.#process;
    if (process === undefined) return;
    process.stopped ??= Promise.race([process.agent.stop(), process.clock.killed]);
    await process.stopped;
    if (this.#process === process) this.crash();
  }

  /** The host shuts down in order. Checks that the power goes off with no container running. */
  async shutDown(): Promise<void> {
    // A daemon that stops refuses the halt. `daemon --halt` then takes over its tasks.
    if (this.#process?.stopped !== undefined) {
      await this.stop();
      this.start();
    }
    const process = this.#process;
    if (process === undefined) return;
    try {
      await Promise.race([process.agent.halt(), process.clock.killed]);
    } catch (error) {
      // The halt's deadline has passed while the daemon was frozen. The host does not wait longer.
      if (!process.clock.hasJustThawed || toClusterError(error).kind !== 'deadline') throw error;
      return this.powerOff();
    }
    if (this.#process !== process) return;
    const left = this.removed ? [] : this.executor.running().filter((id) => isOf(process.agent, id));
    if (left.length > 0) this.#world.fail(`${this.name} has halted, and still runs ${left.join(', ')}`);
    await this.stop();
    if (!this.alive) this.powerOff();
  }

  #end(): void {
    this.#process?.clock.kill();
    this.#process = undefined;
    this.#disk.crash();
  }
}

/** After the loss of its disk, an agent does not know every container. */
function isOf(agent: Agent, taskId: string): boolean {
  return agent.tasks().some(({ task }) => task.id === taskId);
}

/** The agent's database on a disk that loses what it has not synced. */
class TaskDisk {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #tasks = new Map<string, StoredTask>();
  #queue: { readonly changes: readonly TaskDbChange[]; readonly done: () => void }[] = [];
  #writing = false;
  #generation = 0;
  slow = false;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  wipe(): void {
    this.#tasks.clear();
  }

  crash(): void {
    this.#generation += 1;
    this.#queue = [];
    this.#writing = false;
  }

  open(process: ProcessClock): TaskDb {
    return {
      load: () => process.outside(async () => [...this.#tasks.values()]),
      write: (changes) => process.outside(() => this.#write(changes)),
      close: () => process.outside(() => this.#write([])),
    };
  }

  #write(changes: readonly TaskDbChange[]): Promise<void> {
    return new Promise((resolve) => {
      this.#queue.push({ changes, done: resolve });
      this.#sync();
    });
  }

  #sync(): void {
    if (this.#writing || this.#queue.length === 0) return;
    this.#writing = true;
    const group = this.#queue.splice(0);
    const generation = this.#generation;
    this.#clock.timer(between(this.#random, 0, this.slow ? 400 : 5), () => {
      if (generation !== this.#generation) return;
      for (const { changes } of group) for (const change of changes) applyTaskDbChange(this.#tasks, change);
      for (const { done } of group) done();
      this.#writing = false;
      this.#sync();
    });
  }
}

/**
 * Wraps the runtime for one daemon process. Calls take effect, but never return to a dead daemon.
 */
function guarded(executor: Executor, process: ProcessClock, stops: Stops, over: AbortSignal): Executor {
  return {
    describe: () => process.outside(() => executor.describe()),
    bootId: () => process.outside(async () => (await executor.bootId?.()) ?? ''),
    controller: (task: AssignedTask, dependencies: Dependencies) =>
      withHealthCheck(
        guardedController(executor.controller(task, dependencies), process, (is) => stops.setHalted(task.id, is), over),
        task,
        process,
      ),
    existing: () => process.outside(() => executor.existing()),
    discard: (taskId) => process.outside(() => executor.discard(taskId)),
    logs: (taskId, query, signal) => executor.logs(taskId, query, signal),
    exec: (taskId, options) => process.outside(() => executor.exec(taskId, options)),
    attach: (taskId, options, gone) => process.outside(() => executor.attach(taskId, options, gone)),
    copies: executor.copies,
    processes: (taskId) => process.outside(() => executor.processes(taskId)),
    usage: (taskId) => process.outside(() => executor.usage(taskId)),
    connect: (taskId, port) => process.outside(() => executor.connect(taskId, port)),
  };
}

/** A container with a health check runs, and writes, for a while before its start is reported. */
function withHealthCheck(controller: Controller, { spec }: AssignedTask, process: ProcessClock): Controller {
  if (spec.ContainerSpec.Healthcheck === undefined) return controller;
  return {
    ...controller,
    start: (signal) => controller.start(signal).then(() => sleep(process, firstProbeMs, signal)),
  };
}

function guardedNetwork(network: NetworkStateDriver, process: ProcessClock): NetworkStateDriver {
  return {
    apply: (state) => process.outside(() => network.apply(state)),
    onProblems: (handle) => network.onProblems((problems) => process.enter(() => handle(problems))),
    tunnel: network.tunnel,
    destroy: () => process.outside(() => network.destroy()),
  };
}

function guardedController(
  controller: Controller,
  process: ProcessClock,
  setHalted: (is: boolean) => void,
  over: AbortSignal,
): Controller {
  // The runtime has the world's clock, but a real one shares that of its host.
  const toHostTime = <T extends { readonly at: number } | undefined>(event: T): T =>
    event && { ...event, at: event.at + process.skewMs };
  return {
    prepare: (signal) => process.outside(() => controller.prepare(AbortSignal.any([signal, over]))),
    start: (signal) => process.outside(() => (setHalted(false), controller.start(signal))),
    wait: (signal) => process.outside(() => controller.wait(signal).then(toHostTime)),
    shutdown: () => process.outside(() => controller.shutdown()),
    halt: () => process.outside(() => (setHalted(true), controller.halt().then(toHostTime))),
    remove: () => process.outside(() => controller.remove()),
    status: () => process.outside(() => controller.status()),
    ports: () => controller.ports(),
    verdict: () => toHostTime(controller.verdict?.()),
    failureReason: () => controller.failureReason?.(),
    watchProbes: (listener) => controller.watchProbes?.((failure) => process.enter(() => listener(failure))),
  };
}
