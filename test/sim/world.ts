/**
 * A whole cluster in one process: three managers, five agents, their network, disks and containers,
 * and users, under one virtual clock. Everything that is left to chance comes from the seed, so a
 * run repeats exactly.
 */

import { createHash } from 'node:crypto';
import { MemoryBus, type Parcel } from 'raft-ts/sim';
import { onBrokenInvariant } from '../../src/lib/assert.ts';
import { messageOf } from '../../src/lib/errors.ts';
import type { Log, LogFields } from '../../src/lib/log.ts';
import { between, type Random, seededRandom } from '../../src/lib/random.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { newNode } from '../../src/manager/ca/ca.ts';
import { difference, impliedState } from '../../src/manager/dispatcher/testing/implied.ts';
import { replicasOf } from '../../src/model/defaults.ts';
import type { Service } from '../../src/model/objects.ts';
import { isTerminal, TaskState } from '../../src/model/task-state.ts';
import type { ClusterView } from '../../src/model/view.ts';
import { hasEnded } from '../../src/model/volumes/move.ts';
import type { Authority } from '../../src/pki/issue.ts';
import type { ManagerService } from '../../src/rpc/port.ts';
import { slotOf } from '../../src/tasks/slot.ts';
import { listLocks } from '../../src/volumes/operations.ts';
import type { Executor } from '../../src/worker/executor/port.ts';
import type { NetworkStateDriver } from '../../src/worker/network/network-driver.ts';
import { AgentHost } from './agent-host.ts';
import { Checkers } from './checkers.ts';
import { Client } from './client.ts';
import { Contacts } from './contacts.ts';
import { Owners } from './data.ts';
import { DataPaths } from './data-path.ts';
import { Faults, longMs } from './faults.ts';
import { Files } from './files.ts';
import { Folders } from './folders.ts';
import { ManagerAgent } from './manager-agent.ts';
import { ManagerHost } from './manager-host.ts';
import { SimNetwork } from './network.ts';
import { CommandLine } from './operator/command-line.ts';
import { Tokens } from './operator/data/tokens.ts';
import { Operator } from './operator/index.ts';
import type { ProcessClock } from './process-clock.ts';
import { Restores } from './restores.ts';
import { downLimitMs, Silence } from './silence.ts';
import { Stops } from './stops.ts';
import { invariants, type PoorAdvice, SimulationFailure, type Violation } from './violations.ts';
import { Workload } from './workload.ts';

/** Broken on purpose, to prove that the checkers see it. */
export interface Sabotage {
  readonly executor?: (executor: Executor, host: string) => Executor;
  readonly network?: (network: NetworkStateDriver, host: string) => NetworkStateDriver;
  /** A manager that loses power finds an empty disk. */
  readonly emptyDisks?: boolean;
}

export interface WorldOptions {
  /** Fewer hosts make a run without faults cheaper. */
  readonly size?: { readonly managers: number; readonly agents: number };
  readonly sabotage?: Sabotage;
  /** Gets every line of the event log. */
  readonly onTrace?: (line: string) => void;
  /** The root CA that signs the agents' certificates. If absent, the run uses no certificates. */
  readonly root?: Authority;
  /** The last agent runs in the daemon of the first manager, and has its name. */
  readonly hasAgentOnManager?: boolean;
  /** The first agents run in the daemons of the managers, as on real hosts, and have their names. */
  readonly hasAgentOnEachManager?: boolean;
  /** An operator of applications with data takes the place of the other users. */
  readonly hasOperator?: boolean;
  /** Only `DataOperator` acts, and its caller starts it. */
  readonly isDataOnly?: boolean;
  /** After the faults, the operator mends nothing for over five minutes. */
  readonly staysAway?: boolean;
  /** One of those other users turns the tunnel on and off. */
  readonly changesDataPath?: boolean;
  /** Gets the poor advice after a recovery of the cluster, which otherwise fails the run. */
  readonly onPoorAdvice?: (advice: PoorAdvice) => void;
}

const stepMs = 20;
/** Hosts disagree about the wall time by up to twice this. */
const skewMaxMs = 1_500;
/** A rack, a rack, a region, a continent. */
const latenciesMaxMs = [3, 3, 20, 80];
const faultsMs = 60_000;
/** Time limits for setup, for ending the faults, and for convergence afterwards. */
const setUpLimitMs = 30_000;
const stopLimitMs = 30_000;
const settleLimitMs = 120_000;
/** The operator's own patience with a remedy ends sooner, and says more. */
const operatorLimitMs = 300_000;
/** How long the cluster must stay converged, without writes. */
const restMs = 12_000;

export class World {
  readonly clock = new VirtualClock();
  readonly random: Random;
  readonly network: SimNetwork;
  readonly stops: Stops;
  readonly managers: readonly ManagerHost[];
  agents: readonly AgentHost[];
  readonly sabotage: Sabotage;
  readonly root: Authority | undefined;
  readonly client: Client;
  readonly faults: Faults;
  readonly dataPaths: DataPaths;
  readonly onPoorAdvice: WorldOptions['onPoorAdvice'];
  readonly contacts = new Contacts(this);
  readonly files = new Files(this);
  readonly folders = new Folders(this);
  readonly tokens = new Tokens(this);
  readonly commandLine = new CommandLine(this);
  readonly restores = new Restores(this);
  readonly silence = new Silence(this);
  readonly operator: Operator | undefined;
  readonly hasOperator: boolean;
  readonly #awayMs: number;
  readonly #users: readonly (Client | Owners | Operator | DataPaths)[];
  /** By Raft group: members of one do not hear those of another. */
  readonly #buses = new Map<number, MemoryBus>();
  readonly #checkers = new Map<number, Checkers>();
  /** When the latest group began, see `Group`. */
  #group = 0;
  /** Containers take up to a minute and a half to be prepared, and as long to stop. */
  slowContainers = false;
  readonly #onTrace: ((line: string) => void) | undefined;
  readonly #skews = new Map<string, number>();
  readonly #hash = createHash('sha256');
  readonly #agentLookup: Map<string, AgentHost>;
  #failure: SimulationFailure | undefined;

  constructor(seed: number, options: WorldOptions = {}) {
    onBrokenInvariant((error) => this.fail(error.stack ?? error.message, 'assertion'));
    this.#onTrace = options.onTrace;
    this.onPoorAdvice = options.onPoorAdvice;
    this.sabotage = options.sabotage ?? {};
    this.root = options.root;
    this.hasOperator = options.hasOperator === true || options.isDataOnly === true;
    this.#awayMs = options.staysAway === true ? downLimitMs + 10_000 : 0;
    this.random = seededRandom(seed * 8 + 1);
    this.network = new SimNetwork(this.clock, this.random, latenciesMaxMs[seed % latenciesMaxMs.length] ?? 0);
    this.stops = new Stops(this);
    const { managers, agents } = options.size ?? { managers: 3, agents: 5 };
    const countTo = (length: number) => Array.from({ length }, (_, at) => at + 1);
    this.managers = countTo(managers).map((number) => new ManagerHost(this, number));
    const shared = options.hasAgentOnManager === true ? this.managers[0] : undefined;
    this.agents = countTo(agents).map((number) => {
      const manager = options.hasAgentOnEachManager
        ? this.managers[number - 1]
        : number === agents
          ? shared
          : undefined;
      return manager === undefined ? new AgentHost(this, number) : new ManagerAgent(this, number, manager);
    });
    this.#agentLookup = new Map(this.agents.map((agent) => [agent.name, agent]));
    this.client = new Client(this, seed);
    this.faults = new Faults(this, seed);
    this.operator = options.hasOperator === true ? new Operator(this, seed) : undefined;
    this.dataPaths = new DataPaths(this, seed);
    const changers = options.changesDataPath === true ? [this.dataPaths] : [];
    this.#users = this.operator === undefined ? [this.client, new Owners(this, seed), ...changers] : [this.operator];
    new Workload(this, seed).start();
    const skews = seededRandom(seed * 8 + 7);
    for (const { name } of [...this.managers, ...this.agents])
      this.#skews.set(name, between(skews, -skewMaxMs, skewMaxMs));
  }

  /** The whole run. Throws {@link SimulationFailure}. */
  async simulate(): Promise<void> {
    if (this.hasOperator) for (const { volumes } of this.agents) volumes.hasRsync = true;
    await this.setUp();
    await this.#operate((operator) => operator.prepare());
    this.trace('faults begin');
    this.faults.start();
    for (const user of this.#users) user.start();
    await this.pass(faultsMs);
    await this.finish();
  }

  /** Ends the faults, waits for convergence and quiescence, and judges the run. */
  async finish(): Promise<void> {
    this.trace('faults end');
    for (const user of this.#users) user.stop();
    this.faults.subside();
    await this.until(() => (this.faults.hasLong ? 'a long fault goes on' : undefined), longMs + stepMs);
    this.faults.stop();
    this.network.healAll();
    await this.until(
      () => (this.faults.none && this.client.idle ? undefined : 'something takes too long to stop'),
      stopLimitMs,
    );
    await this.#operate((operator) => operator.lastCommands());
    this.#startAll();
    await this.until(() => (this.leader() === undefined ? 'nobody leads' : undefined), stopLimitMs);
    await this.pass(this.#awayMs);
    await this.#operate((operator) => operator.clearTheWay());
    await this.until(() => this.#undrained() ?? this.operator?.undrained(), settleLimitMs);
    this.client.activateNodes();
    await this.#operate((operator) => operator.startAll());
    await this.until(() => this.unfinished(), settleLimitMs);
    await this.#operate((operator) => operator.checkData());
    await this.#operate((operator) => operator.removeWrongHost());
    await this.until(() => this.unfinished(), settleLimitMs);
    this.trace('settled');
    await this.#rest();
    this.judge();
    this.trace('done');
  }

  /**
   * A scripted run: sets up, runs `work`, heals all faults, and waits for convergence and
   * quiescence.
   */
  async script(work: () => Promise<void>): Promise<void> {
    await this.setUp();
    await work();
    this.network.healAll();
    this.#startAll();
    await this.until(() => this.unfinished(), settleLimitMs);
    this.trace('settled');
    await this.#rest();
    this.judge();
  }

  /** Once the cluster has settled: the copies are equal, and no acknowledged write is missing. */
  judge(): void {
    this.checkers.final();
    this.client.final();
    this.files.final();
    this.#throwIfFailed();
  }

  busOf(group: number): MemoryBus {
    const bus = this.#buses.get(group) ?? new MemoryBus((parcel) => this.#carry(parcel, group));
    this.#buses.set(group, bus);
    return bus;
  }

  /** Each group has a history of its own. */
  checkersOf(group: number): Checkers {
    const checkers = this.#checkers.get(group) ?? new Checkers(this, group);
    this.#checkers.set(group, checkers);
    return checkers;
  }

  get checkers(): Checkers {
    return this.checkersOf(this.#group);
  }

  /**
   * The cluster is recovered or restored: from now on only the new group counts. Returns when it
   * began.
   */
  newGroup(): number {
    this.#group = this.clock.now();
    return this.#group;
  }

  /** The host never starts again. */
  scrap(host: AgentHost): void {
    host.powerOff();
    this.network.boot(host.name); // it no longer counts as a fault
    this.agents = this.agents.filter((other) => other !== host);
  }

  /** The host of a removed node leaves, and joins again as a new node. */
  async rejoin(host: AgentHost): Promise<void> {
    const successor = host.makeSuccessor();
    const { name } = successor;
    await this.leader().process.store.transact((tx) => tx.create('node', newNode(name, 'worker', 'active', tx.now)));
    this.scrap(host);
    this.agents = [...this.agents, successor];
    this.#agentLookup.set(name, successor);
    successor.start();
  }

  /** Infinity: the cluster was never recovered or restored. */
  get msSinceRecovery(): number {
    return this.#group === 0 ? Number.POSITIVE_INFINITY : this.clock.now() - this.#group;
  }

  skewOf(host: string): number {
    return this.#skews.get(host) ?? 0;
  }

  /** Sets a host's clock ahead by `skewMs`. */
  setClock(host: ManagerHost | AgentHost, skewMs: number): void {
    this.#skews.set(host.name, skewMs);
    host.clock?.set(skewMs);
  }

  /** A hash of the whole event log, equal for equal seeds. */
  digest(): string {
    return this.#hash.copy().digest('hex');
  }

  /** The run has failed: it ends after the step under way. */
  fail(reason: string, kind?: string): void {
    if (this.#failure !== undefined) return;
    this.trace(`FAILED: ${reason}`);
    this.#failure = new SimulationFailure(`at ${this.clock.monotonic()} ms: ${reason}`, kind);
  }

  violate({ invariant, text }: Violation): void {
    this.fail(`${invariants[invariant]}: ${text}`, invariant);
  }

  trace(line: string): void {
    const text = `${this.clock.monotonic()} ${line}`;
    this.#hash.update(text);
    this.#onTrace?.(text);
  }

  /** A logged error indicates a product bug. Host and network faults must log only warnings. */
  logOf(part: string): Log {
    const write = (level: string) => (message: string, fields?: LogFields) =>
      this.#onTrace?.(`${this.clock.monotonic()} [${part}] ${level}: ${message} ${show(fields)}`);
    return {
      debug: write('debug'),
      info: write('info'),
      warn: write('warn'),
      error: (message, fields) => this.fail(`[${part}] ${message} ${show(fields)}`, 'logged error'),
      part: (inner) => this.logOf(`${part} ${inner}`),
    };
  }

  /** Runs `work` in the background. A rejection fails the run. */
  run(work: Promise<void>): void {
    work.catch((error: unknown) =>
      this.fail(error instanceof Error ? (error.stack ?? error.message) : messageOf(error), 'exception'),
    );
  }

  /** What listens on a host now. */
  serving(host: string): { readonly service: ManagerService; readonly clock: ProcessClock } | undefined {
    const process = this.managers.find(({ name }) => name === host)?.process;
    return process === undefined ? undefined : { service: process.manager.service, clock: process.clock };
  }

  leader(): ManagerHost | undefined {
    return this.managers.find(({ group, process }) => group === this.#group && process?.raft.isLeader() === true);
  }

  /** Nothing is wrong, and every agent is in a session or knows that its node was removed. */
  get calm(): boolean {
    return (
      this.faults.none &&
      this.network.healthy &&
      this.agents.every((agent) => (agent.connected || agent.removed) && agent.clock?.frozen === false) &&
      this.managers.every(({ process }) => process !== undefined)
    );
  }

  /** All managers run and reach each other. */
  get managersHealthy(): boolean {
    return this.managers.every(
      (host) =>
        host.clock?.frozen === false &&
        !host.disk.hangs &&
        this.managers.every((other) => this.network.reaches(host.name, other.name)),
    );
  }

  /** How many containers run per slot, over all hosts; of tasks that the leader knows. */
  runningSlots(): ReadonlyMap<string, number> {
    const view = this.leader()?.process?.store.view;
    const slots = new Map<string, number>();
    for (const agent of this.agents) {
      for (const taskId of agent.executor.running()) {
        const task = view?.get('task', taskId);
        if (task === undefined) continue;
        const slot = `${task.serviceName}.${slotOf(task)}`;
        slots.set(slot, (slots.get(slot) ?? 0) + 1);
      }
    }
    return slots;
  }

  /** Why the cluster has not converged, or undefined if it has. */
  unfinished(): string | undefined {
    const view = this.leader()?.process?.store.view;
    if (view === undefined) return 'nobody leads';
    for (const { name, process } of this.managers) {
      if (process === undefined) return `${name} is down`;
      if (process.store.view.version !== view.version)
        return `${name} is at version ${process.store.view.version} of ${view.version}`;
    }
    const voters = this.leader()?.process?.raft.status().conf.voters.length;
    if (voters !== this.managers.length) return `the group has ${voters} voters`;
    for (const agent of this.agents) {
      if (!agent.connected) return `${agent.name} is not connected`;
      const node = view.get('node', agent.name);
      if (node?.status.state !== 'ready' || node.spec.Availability !== 'active') return `${agent.name} is not ready`;
    }
    const move = [...view.list('move')].find(({ phase }) => !hasEnded(phase));
    if (move !== undefined) return `the move of ${move.volumes.join()} is ${move.phase}`;
    const [lock] = listLocks(view);
    if (lock !== undefined) return `${lock.volume} is locked for ${lock.id}`;
    // A task that hands over may still resume after a reboot, and run through the monitor period.
    const next = [...view.list('task')].find(({ replaces, desired, status }) => {
      if (replaces === undefined || desired > TaskState.running) return false;
      return status.state < TaskState.running || view.get('task', replaces)?.desired === TaskState.running;
    });
    const wrong = this.wrongService() ?? (next && `${next.id} has yet to take over`) ?? this.#wrongContainer(view);
    return wrong ?? this.dataPaths.unfinished();
  }

  /** Why a service does not run as it should. */
  wrongService(): string | undefined {
    const view = this.leader()?.process?.store.view;
    if (view === undefined) return 'nobody leads';
    for (const service of view.list('service')) {
      const { Name } = service.spec;
      const updating = service.updateStatus?.state;
      if (updating === 'updating' || updating === 'rollback_started')
        return `${Name} is being updated${lastError(view, service)}`;
      // A script may end on a write that waits, but the operator mends whatever it waits for.
      if (this.operator !== undefined && service.next !== undefined && service.next.failure === undefined)
        return `a write of ${Name} still waits`;
      if (service.jobStatus !== undefined) {
        const wrong = this.#wrongJob(view, service);
        if (wrong !== undefined) return wrong;
        continue;
      }
      const up = [...view.tasksOfService(service.id)].filter((task) => {
        const wanted = task.desired === TaskState.running && task.status.state === TaskState.running;
        return wanted && this.#agentLookup.get(task.nodeId)?.executor.isRunning(task.id) === true;
      });
      const wanted = service.spec.Mode.Global === undefined ? replicasOf(service.spec) : this.agents.length;
      if (up.length !== wanted) return `${Name} runs ${up.length} of ${wanted}${lastError(view, service)}`;
      if (new Set(up.map(slotOf)).size !== up.length) return `${Name} has a slot that runs twice`;
      const old = up.find(
        (task) =>
          JSON.stringify(task.spec.ContainerSpec.Env) !== JSON.stringify(service.spec.TaskTemplate.ContainerSpec.Env),
      );
      if (old !== undefined && updating !== 'paused') return `${Name} runs an old task`;
    }
    return undefined;
  }

  /** Why a drained node is not empty yet. */
  #undrained(): string | undefined {
    const view = this.leader()?.process?.store.view;
    if (view === undefined || !this.calm) return 'not all is well';
    for (const { name, executor } of this.agents) {
      const drained = view.get('node', name)?.spec.Availability === 'drain';
      if (drained && executor.running().length > 0)
        return `${name} is drained and runs ${executor.running().join(', ')}`;
    }
    return undefined;
  }

  /** Checks that the job has completed in every slot or on every node, and no longer runs. */
  #wrongJob(view: ClusterView, service: Service): string | undefined {
    const { Name, Mode } = service.spec;
    const tasks = [...view.tasksOfService(service.id)].filter(
      (task) => task.jobIteration === service.jobStatus?.iteration,
    );
    const done = tasks.filter((task) => task.status.state === TaskState.complete);
    const slots = new Set(done.map(slotOf));
    const total = Mode.GlobalJob === undefined ? (Mode.ReplicatedJob?.TotalCompletions ?? 1) : this.agents.length;
    if (slots.size !== total) return `${Name} completed ${slots.size} of ${total}${lastError(view, service)}`;
    const busy = tasks.find((task) => task.desired <= TaskState.complete && !isTerminal(task.status.state));
    return busy === undefined ? undefined : `${Name} is done, and task ${busy.id} goes on`;
  }

  /** Describes a container that runs but should not, if any. */
  #wrongContainer(view: ClusterView): string | undefined {
    for (const { name, executor } of this.agents) {
      for (const taskId of executor.running()) {
        const task = view.get('task', taskId);
        if (task === undefined || task.nodeId !== name || task.desired !== TaskState.running)
          return `${name} runs ${taskId}, which nobody wants`;
      }
    }
    return undefined;
  }

  /** Managers, agents and two services that run. */
  async setUp(): Promise<void> {
    const [first, ...others] = this.managers;
    if (first !== undefined) this.run(first.start());
    await this.until(
      () => (this.leader()?.process?.store.view.cluster() === undefined ? 'no cluster yet' : undefined),
      setUpLimitMs,
    );
    for (const other of others) this.run(other.start());
    for (const agent of this.agents) agent.start();
    const voters = () => this.leader()?.process?.raft.status().conf.voters.length;
    await this.until(
      () =>
        voters() === this.managers.length && this.managers.every((host) => host.process !== undefined)
          ? undefined
          : 'managers have not joined',
      setUpLimitMs,
    );
    let created = 0;
    let networks = 0;
    for (let count = 0; count < 2; count++) this.run(this.client.createNetwork().then(() => void (networks += 1)));
    await this.until(() => (networks < 2 ? 'networks are not created' : undefined), setUpLimitMs);
    for (const replicas of [3, 5]) this.run(this.client.createService(replicas).then(() => void (created += 1)));
    // One of them may be a job whose tasks run in turn.
    await this.until(() => (created < 2 ? 'services are not created' : this.unfinished()), settleLimitMs);
    this.trace('set up');
  }

  async #operate(work: (operator: Operator) => Promise<void>): Promise<void> {
    if (this.operator === undefined) return;
    let isDone = false;
    this.run(work(this.operator).then(() => void (isDone = true)));
    await this.until(() => (isDone ? undefined : 'the operator is not done'), operatorLimitMs);
  }

  #startAll(): void {
    for (const manager of this.managers) this.run(manager.start());
    for (const agent of this.agents) agent.start();
  }

  /** Checks that the converged cluster stops writing. */
  async #rest(): Promise<void> {
    await this.pass(restMs / 2); // acknowledgements and late explanations
    const before = this.checkers.newestWork;
    await this.pass(restMs / 2);
    const after = this.checkers.newestWork;
    if (before !== after) this.fail(`the cluster does not come to rest: version ${before} became ${after}`);
    // Garbage collection still runs, and takes a moment to replicate.
    await this.until(() => this.unfinished(), stepMs * 50);
    await this.#nothingLeft();
    this.#networksAgree();
    this.#throwIfFailed();
  }

  /** Checks that every node's applied network state and attachments match the store. */
  #networksAgree(): void {
    const view = this.leader()?.process?.store.view;
    if (view === undefined) return this.fail('nobody leads');
    for (const { name, executor } of this.agents) {
      const { networks } = executor;
      if (networks === undefined) continue;
      const wrong = difference(impliedState(view, name), networks.state);
      if (wrong !== undefined) this.fail(`networks of ${name}: ${wrong}`);
      for (const taskId of executor.running()) {
        const task = view.get('task', taskId);
        const attached = networks.attached.get(taskId);
        if (JSON.stringify(attached?.attachments) !== JSON.stringify(task?.attachments ?? []))
          this.fail(`${taskId} is attached to ${JSON.stringify(attached?.attachments)} on ${name}`);
        if (attached?.gateway !== task?.status.container?.gateway)
          this.fail(`${taskId} has gateway ${attached?.gateway}, and the store says another`);
      }
    }
  }

  /** Every container belongs to a task that its node has. */
  async #nothingLeft(): Promise<void> {
    const view = this.leader()?.process?.store.view;
    for (const { name, executor } of this.agents) {
      for (const taskId of await executor.existing()) {
        if (view?.get('task', taskId)?.nodeId !== name)
          this.fail(`${name} keeps the container of ${taskId}, which is no task of it`);
      }
    }
  }

  async pass(ms: number): Promise<void> {
    for (const end = this.clock.monotonic() + ms; this.clock.monotonic() < end;) await this.#step();
  }

  /** Steps until `why` returns undefined instead of an unmet condition. A timeout fails the run. */
  async until(why: () => string | undefined, limitMs: number): Promise<void> {
    const end = this.clock.monotonic() + limitMs;
    for (let missing = why(); missing !== undefined; missing = why()) {
      if (this.clock.monotonic() >= end) this.fail(`not after ${limitMs} ms: ${missing}`, 'convergence');
      await this.#step();
    }
  }

  async #step(): Promise<void> {
    await this.commandLine.work();
    await this.clock.advance(stepMs);
    this.contacts.step();
    this.checkers.step();
    this.silence.step();
    this.#throwIfFailed();
  }

  #throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Raft's messages: late, out of order, sometimes twice, or never. */
  #carry(parcel: Parcel, group: number): boolean {
    const from = this.#nameOf(parcel.from, group);
    const to = this.#nameOf(parcel.to, group);
    if (from === undefined || to === undefined || !this.network.reaches(from, to)) return false;
    const deliver = () => {
      const receiver = this.managers.find(({ name }) => name === to);
      if (this.network.reaches(from, to)) receiver?.arrive(() => parcel.deliver());
    };
    if (parcel.kind === 'messages' && between(this.random, 0, 199) === 0) return true; // lost
    this.clock.timer(this.network.delay(from, to), deliver);
    if (parcel.kind === 'messages' && between(this.random, 0, 199) === 0)
      this.clock.timer(this.network.delay(from, to) + 50, deliver);
    return true;
  }

  #nameOf(raftId: number, group: number): string | undefined {
    return this.managers.find((host) => host.group === group && host.raftId === raftId)?.name;
  }
}

function lastError(view: ClusterView, { id }: Service): string {
  const task = [...view.tasksOfService(id)].findLast(({ status }) => status.err !== '');
  return task === undefined ? '' : ` (${task.status.err})`;
}

function show(fields: LogFields | undefined): string {
  if (fields === undefined) return '';
  return Object.entries(fields)
    .map(
      ([key, value]) =>
        `${key}=${value instanceof Error ? value.message : typeof value === 'string' ? value : JSON.stringify(value)}`,
    )
    .join(' ');
}
