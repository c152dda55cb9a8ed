/** Services whose tasks own a volume, their owners' decisions, and the invariant of their data. */

import { sleep } from '../../src/lib/clock.ts';
import { ClusterError } from '../../src/lib/errors.ts';
import { between, type Random, seededRandom } from '../../src/lib/random.ts';
import type { Task } from '../../src/model/objects.ts';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { TaskState } from '../../src/model/task-state.ts';
import type { ChangeEvent } from '../../src/model/view.ts';
import { volumesOf } from '../../src/tasks/volumes.ts';
import { type MemoryExecutor, memoryDescription } from '../../src/worker/executor/memory.ts';
import { MemoryVolumes } from '../../src/worker/executor/memory-volumes.ts';
import type { Executor, Transfer } from '../../src/worker/executor/port.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

/** Gives two of three replicated services a volume: one replica, or one volume for each slot. */
export function withData(spec: ServiceSpec, number: number): ServiceSpec {
  // Two slots with one host port and one home would rightly wait for ever.
  const hasHostPort = spec.EndpointSpec?.Ports?.[0]?.PublishMode === 'host';
  if (number < 2 || number % 3 === 0 || hasHostPort || spec.Mode.Replicated === undefined) return spec;
  const single = number % 3 === 1;
  const Mounts = [
    { Type: 'volume', Source: single ? `single-${number}` : `slot-${number}-{{.Task.Slot}}`, Target: '/d' },
  ] as const;
  const TaskTemplate = { ...spec.TaskTemplate, ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, Mounts } };
  return { ...spec, TaskTemplate, ...(single ? { Mode: { Replicated: { Replicas: 1 } } } : {}) };
}

/** More replicas would share its volume. */
export function isSingle({ TaskTemplate }: ServiceSpec): boolean {
  return TaskTemplate.ContainerSpec.Mounts?.[0]?.Source?.startsWith('single-') === true;
}

/** The volumes of one host. They outlive its daemons. */
export class HostVolumes {
  readonly disk: MemoryVolumes;
  /** Set it before the host starts. */
  hasRsync = false;
  /** What goes wrong when it receives a volume. */
  fault: 'full' | 'corrupt' | undefined;
  /** The longest pass over a volume. */
  passMs = 1_500;
  /** The names of the volumes, by task. */
  readonly users = new Map<string, readonly string[]>();
  readonly #world: World;
  readonly #containers: MemoryExecutor;

  constructor(world: World, containers: MemoryExecutor) {
    this.#world = world;
    this.#containers = containers;
    this.disk = new MemoryVolumes({ clock: world.clock, description: memoryDescription });
  }

  addTo(executor: Executor, process: ProcessClock): Executor {
    const { disk, users } = this;
    return {
      ...executor,
      ...(this.hasRsync && { describe: async () => ({ ...(await executor.describe()), movesVolumes: true }) }),
      volumes: {
        list: (withSizes) => process.outside(() => disk.list(withSizes)),
        remove: (...which) => process.outside(() => disk.remove(...which)),
        has: (name) => process.outside(() => disk.has(name)),
        stamp: (name, stamp) => process.outside(() => disk.stamp(name, stamp)),
        onChange: (handle) => disk.onChange(handle),
        moves: {
          facts: (name, withSize) => process.outside(() => disk.moves.facts(name, withSize)),
          create: (original, mark) => process.outside(() => disk.moves.create(original, mark)),
          mark: (name, mark) => process.outside(() => (this.#releaseEnded(), disk.moves.mark(name, mark))),
          transfer: (transfer) => this.#transfer(transfer, process),
        },
      },
      controller(task, dependencies) {
        const controller = executor.controller(task, dependencies);
        users.set(
          task.id,
          volumesOf(task, undefined).map(({ name }) => name),
        );
        return { ...controller, prepare: (signal) => (disk.use(task), controller.prepare(signal)) };
      },
    };
  }

  #releaseEnded(): void {
    for (const id of this.users.keys()) if (!this.#containers.isRunning(id)) this.disk.release(id);
  }

  async #transfer(transfer: Transfer, process: ProcessClock): Promise<string> {
    await sleep(process, between(this.#world.random, this.passMs / 2, this.passMs), transfer.signal);
    const fault = transfer.sends ? undefined : this.fault;
    if (fault === 'full') throw new ClusterError('failed_precondition', 'its disk is too full');
    async function* halved() {
      for await (const bytes of transfer.input) yield bytes.subarray(0, bytes.length / 2);
    }
    return this.disk.moves.transfer(fault === 'corrupt' ? { ...transfer, input: halved() } : transfer);
  }
}

/** Now and then an owner starts a task empty, or sends it to some node in the hope of a copy. */
export class Owners {
  readonly #world: World;
  readonly #random: Random;
  #cancel = () => {};

  constructor(world: World, seed: number) {
    this.#world = world;
    this.#random = seededRandom(seed * 8 + 1_000_003);
  }

  start(): void {
    const world = this.#world;
    this.#cancel = world.clock.timer(between(this.#random, 1_000, 6_000), () => {
      const process = world.leader()?.process;
      const tasks = [...(process?.store.view.list('task') ?? [])].filter(waitsWithoutLimit);
      const task = tasks[between(this.#random, 0, Math.max(0, tasks.length - 1))];
      const dice = between(this.#random, 1, 2 * world.agents.length);
      const to = dice > world.agents.length ? { withoutData: true } : { node: `a${dice}`, withoutData: dice === 1 };
      if (task !== undefined && process?.clock.frozen === false) {
        const moving = process.manager.backend.call('task.move', { task: task.id, ...to });
        world.run(moving.then(() => world.trace('client task.move: acknowledged'), rethrowBug));
      }
      this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }
}

function rethrowBug(error: unknown): void {
  if (!(error instanceof ClusterError) || error.kind === 'internal') throw error;
}

function waitsWithoutLimit({ spec, serviceLabels }: Task): boolean {
  return spec.ContainerSpec.Mounts?.[0]?.Type === 'volume' && serviceLabels['tscluster.failover-delay'] === undefined;
}

/**
 * Checks that a slot that has run with its volume gets no task on another node, until its owner
 * names that node or removes the old one. Two containers use one volume only under start-first.
 */
export class Homes {
  readonly #world: World;
  readonly #homes = new Map<string, string>();
  readonly #tasks = new Map<string, { readonly slot: string; readonly isBeside: boolean }>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    for (const { table, before, after } of events) {
      if (table === 'task' && after !== undefined && waitsWithoutLimit(after)) this.#note(before, after);
      if (table === 'move' && after?.phase === 'done' && before?.phase !== 'done')
        for (const slot of after.slots) this.#homes.set(slot, after.to);
      if (table !== 'node' || after !== undefined) continue;
      for (const [slot, nodeId] of this.#homes) if (nodeId === before?.id) this.#homes.delete(slot);
    }
  }

  #note(before: Task | undefined, task: Task): void {
    const slot = `${task.serviceName}.${task.slot}`;
    if (before === undefined) this.#tasks.set(task.id, { slot, isBeside: task.handover === 'start-first' });
    if (task.movesTo !== undefined && task.movesTo !== before?.movesTo) this.#homes.set(slot, task.movesTo);
    const home = this.#homes.get(slot);
    const serves = task.status.state === TaskState.running && task.desired === TaskState.running;
    if (home === undefined && serves) this.#homes.set(slot, task.nodeId);
    if (home !== undefined && before?.nodeId === '' && ![home, ''].includes(task.nodeId) && !this.#isAhead(task, home))
      this.#world.fail(`task ${task.id} of ${slot} is assigned to ${task.nodeId}, and its data is on ${home}`);
  }

  /** Its node has writes that the home lacks: a restored store has missed a move. */
  #isAhead(task: Task, home: string): boolean {
    const bytesOn = (node: string, volume: string) =>
      this.#world.agents.find(({ name }) => name === node)?.volumes.disk.contents.get(volume)?.length ?? 0;
    return volumesOf(task, undefined).some(({ name }) => bytesOn(task.nodeId, name) > bytesOn(home, name));
  }

  /** After every step. */
  step(): void {
    for (const { name, executor } of this.#world.agents) {
      const running = executor.running().flatMap((id) => this.#tasks.get(id) ?? []);
      const slots = running.filter(({ isBeside }) => !isBeside).map(({ slot }) => slot);
      if (new Set(slots).size < slots.length)
        this.#world.fail(`two containers use one volume on ${name}: ${slots.join()}`);
    }
  }
}
