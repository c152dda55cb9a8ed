/** A cluster with one application and no faults, which judges by what the hosts run and read. */
import { expect, vi } from 'vitest';
import { VirtualClock } from '../../../src/lib/testing/virtual-clock.ts';
import { replicasOf } from '../../../src/model/defaults.ts';
import type { AssignedTask } from '../../../src/model/messages/assignment.ts';
import type { Service } from '../../../src/model/objects.ts';
import { hasSchedule, isJobSpec } from '../../../src/model/services/job.ts';
import type { ServiceSpec } from '../../../src/model/spec.ts';
import { TaskState } from '../../../src/model/task-state.ts';
import { constraintsMatch } from '../../../src/model/values/constraint.ts';
import { hasEnded } from '../../../src/model/volumes/move.ts';
import { createAuthority } from '../../../src/pki/root.ts';
import { neighboursOf } from '../../../src/tasks/neighbours.ts';
import { isWanted } from '../../../src/tasks/task.ts';
import { memoryDescription } from '../../../src/worker/executor/memory.ts';
import type { AgentHost } from '../agent-host.ts';
import { BackupRun } from '../backup-run.ts';
import { mountsOf } from '../files.ts';
import { Shell } from '../shell.ts';
import { Workload } from '../workload.ts';

export const stack = 'app';
export const releaseVariable = 'TESTED_RELEASE';
/** This node is paused until a command needs it. */
export const spareNode = 'a1';

const root = createAuthority(new VirtualClock().now());
/** Longer than a node delays the report of a start. */
const jobMs = 600;
const lookMs = 200;
/** A task that fits no other node stops after 30 seconds. */
const settleLimitMs = 90_000;
/** The cluster has done what it can, if a task waits and nothing is written for this long. */
const quietMs = 4_000;

/** A command has failed, or has left a task waiting. The message is what the user reads. */
export class Refusal extends Error {}

export interface Container extends AssignedTask {
  readonly host: string;
}

/** Whether it is a job, or a migration as Compose files write it. */
export function endsByItself(spec: ServiceSpec): boolean {
  return isJobSpec(spec) || spec.TaskTemplate.RestartPolicy?.Condition === 'none';
}

export class SmallCluster extends BackupRun {
  readonly shell = new Shell(this.world);
  /** What each container has found in each volume at its start. */
  readonly reads: { readonly volume: string; readonly text: string }[] = [];
  /** The release that all containers should run. */
  release = 1;

  /** It has one manager, which is one of the `nodes`, and the spare node. */
  static async make(nodes: number): Promise<SmallCluster> {
    // It would fail jobs by chance.
    const workload = vi.spyOn(Workload.prototype, 'start').mockReturnValue();
    const cluster = new SmallCluster(4, 5, { root, hasAgentOnManager: true, size: { managers: 1, agents: nodes + 1 } });
    workload.mockRestore();
    await cluster.#start();
    return cluster;
  }

  async #start(): Promise<void> {
    const { world } = this;
    world.managers[0].internet = (clock) => ({
      repositoryOf: () => this.repository.open(clock),
      addresses: async () => [],
    });
    const started = world.files.started.bind(world.files);
    world.files.started = (task, host, ended) => started(this.#noteStart(task, host), host, ended);
    for (const host of world.agents.toReversed()) {
      host.volumes.passMs = 200;
      host.volumes.paths.add('/run/tscluster');
      host.start();
    }
    await world.until(() => (world.calm ? undefined : 'the nodes have not joined'), 30_000);
    await this.sh(`node update --availability pause ${spareNode}`);
    await this.sh('secret create offsite -', 'RESTIC_REPOSITORY=rest:https://backups.test\nRESTIC_PASSWORD=x\n');
    await this.sh('update --backup-to offsite');
  }

  /** Returns the task as `Files` can follow it: without the volumes that each node has for itself. */
  #noteStart(task: AssignedTask, host: AgentHost): AssignedTask {
    if (endsByItself(this.view.get('service', task.serviceId).spec))
      this.world.clock.timer(jobMs, () => host.executor.exit(task.id, 0));
    const beside = this.containers.filter((one) => one.host === host.name);
    const bytes = beside.reduce((sum, { spec }) => sum + (spec.Resources?.Reservations?.MemoryBytes ?? 0), 0);
    const ports = beside.flatMap(({ endpoint }) => endpoint?.Ports ?? []).filter((one) => one.PublishMode === 'host');
    if (bytes > memoryDescription.resources.MemoryBytes) this.world.fail(`${host.name} is out of memory`);
    if (new Set(ports.map((one) => one.PublishedPort)).size < ports.length)
      this.world.fail(`a port of ${host.name} is in use`);
    for (const { volume } of mountsOf(task)) this.reads.push({ volume, text: host.volumes.disk.contents.get(volume) });
    const everywhere = this.services
      .filter(({ spec }) => spec.Mode.Global ?? spec.Mode.GlobalJob)
      .flatMap(({ spec }) => spec.TaskTemplate.ContainerSpec.Mounts ?? []);
    const { ContainerSpec } = task.spec;
    const Mounts = ContainerSpec.Mounts?.filter(({ Source }) => !everywhere.some((one) => one.Source === Source));
    return { ...task, spec: { ...task.spec, ContainerSpec: { ...ContainerSpec, Mounts } } };
  }

  get services(): readonly Service[] {
    return [...this.view.list('service')];
  }

  /** Those that run, by service and slot. */
  get containers(): readonly Container[] {
    return this.world.agents
      .flatMap(({ name, executor, programs }) =>
        executor.running().map((id) => ({ ...programs.starts.get(id).task, host: name })),
      )
      .sort((one, other) => one.serviceName.localeCompare(other.serviceName) || one.slot - other.slot);
  }

  get activeNodes(): readonly string[] {
    return [...this.view.list('node')].filter(({ spec }) => spec.Availability === 'active').map(({ id }) => id);
  }

  /** Returns the standard output. Errors: `Refusal`. */
  async sh(line: string, stdin?: string): Promise<string> {
    const cancel = this.world.clock.timer(settleLimitMs, () => this.world.fail(`${line} does not end`));
    const { code, stdout, stderr } = await this.shell.run(line, stdin).finally(cancel);
    if (code !== 0) throw new Refusal(`${line}: ${stdout}${stderr}`);
    return stdout;
  }

  /** Waits until the application runs as it should. Errors: `Refusal`, if a task stays without a node. */
  async settle(): Promise<void> {
    for (let [waitedMs, stillMs] = [0, 0]; ; waitedMs += lookMs) {
      const underWay = this.#findWork();
      const wrong = underWay ?? this.services.map((service) => this.#findFault(service)).find(Boolean);
      if (wrong === undefined) return;
      const waits = [...this.view.list('task')].some(
        (task) => isWanted(task) && task.status.state === TaskState.pending,
      );
      if (waits && underWay === undefined && stillMs >= quietMs) throw new Refusal(await this.shell.ok('service ls'));
      if (waitedMs > settleLimitMs) expect.fail(`${wrong}\n${await this.shell.ok('service ls')}`);
      const { version } = this.view;
      await this.world.pass(lookMs);
      stillMs = version === this.view.version ? stillMs + lookMs : 0;
    }
  }

  #findWork(): string | undefined {
    if (this.moves.some(({ phase }) => !hasEnded(phase))) return 'a volume moves';
    if (this.world.agents.some(({ programs }) => programs.calmAt > this.world.clock.monotonic()))
      return 'a program is about to end';
    const { containers, activeNodes } = this;
    // A task that no node suits any more stays where it is.
    const misplaced = containers.find(
      (one) =>
        !activeNodes.includes(one.host) ||
        (!this.#suits(one, one.host) && activeNodes.some((node) => this.#suits(one, node))),
    );
    return misplaced && `${misplaced.serviceName}.${misplaced.slot} should not run on ${misplaced.host}`;
  }

  /** Whether the node runs the services that the task wants beside it, and none that it avoids. */
  #suits({ spec, serviceLabels }: Pick<Container, 'spec' | 'serviceLabels'>, node: string): boolean {
    return neighboursOf(spec, serviceLabels).every(
      ({ names, isBeside }) =>
        this.containers.some((one) => one.host === node && names.includes(one.serviceName)) === isBeside,
    );
  }

  #findFault({ id, spec }: Service): string | undefined {
    const { Name, Mode, TaskTemplate } = spec;
    const own = this.containers.filter(({ serviceId }) => serviceId === id);
    const isCurrent = (task: AssignedTask) =>
      task.spec.ContainerSpec.Env.includes(`${releaseVariable}=${this.release}`);
    const tasks = [...this.view.tasksOfService(id)];
    if (tasks.some((task) => isWanted(task) && task.status.state < TaskState.running)) return `${Name} is starting`;
    if (endsByItself(spec)) {
      const hasRun = hasSchedule(spec.Labels) || tasks.some(({ status }) => status.state === TaskState.complete);
      return hasRun && own.length === 0 ? undefined : `${Name} has not completed`;
    }
    const { Constraints, MaxReplicas } = TaskTemplate.Placement ?? {};
    const fitting = this.activeNodes.filter((node) => constraintsMatch(Constraints, this.view.get('node', node)));
    const wanted = Mode.Replicated
      ? replicasOf(spec)
      : fitting.filter((node) => this.#suits({ spec: TaskTemplate, serviceLabels: spec.Labels }, node)).length;
    const staying = own.filter((one) => tasks.some((task) => task.id === one.id && isWanted(task)));
    if (own.length !== wanted || staying.length !== wanted) return `${Name} runs ${own.length} of ${wanted}`;
    if (own.some(({ host }) => !fitting.includes(host))) return `${Name} breaks its constraints`;
    if (MaxReplicas === 1 && new Set(own.map(({ host }) => host)).size < wanted) return `${Name} runs twice on a node`;
    return own.every(isCurrent) ? undefined : `${Name} does not run release ${this.release}`;
  }
}
