/** Services whose tasks own a volume, the hosts' disks, and the owners' decisions. */

import { sleep } from '../../src/lib/clock.ts';
import { ClusterError, isKind } from '../../src/lib/errors.ts';
import { between, seededRandom } from '../../src/lib/random.ts';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { listTaskVolumes } from '../../src/tasks/mounts.ts';
import { type MemoryExecutor, memoryDescription } from '../../src/worker/executor/memory.ts';
import { MemoryVolumes } from '../../src/worker/executor/memory-volumes.ts';
import type { Executor, Transfer } from '../../src/worker/executor/port.ts';
import { HostArchives } from './archives.ts';
import { Terminal } from './operator/terminal.ts';
import { moveTask } from './operator/volumes.ts';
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
  /** Those that tasks can bind. */
  readonly paths = new Set<string>();
  readonly disk: MemoryVolumes;
  /** Set it before the host starts. */
  hasRsync = false;
  /** What goes wrong when it receives a volume, or copies one for a backup. */
  fault: 'full' | 'corrupt' | undefined;
  /** The longest pass over a volume. */
  passMs = 1_500;
  /** The names of the volumes, by task. */
  readonly users = new Map<string, readonly string[]>();
  /** The volumes whose containers a backup has paused. */
  readonly paused = new Set<string>();
  readonly #world: World;
  readonly #containers: MemoryExecutor;

  constructor(world: World, containers: MemoryExecutor, disk?: MemoryVolumes) {
    this.#world = world;
    this.#containers = containers;
    const hasHostFiles = (path: string) => world.folders.hasFiles(this.disk, path);
    this.disk = disk ?? new MemoryVolumes({ clock: world.clock, description: memoryDescription, hasHostFiles });
  }

  addTo(executor: Executor, process: ProcessClock): Executor {
    const { disk, users } = this;
    this.#releaseEnded();
    this.paused.clear(); // a daemon that starts resumes what the last one has left paused
    const archives = new HostArchives(this.#world, this, process);
    return {
      ...executor,
      ...(this.hasRsync && { describe: async () => ({ ...(await executor.describe()), movesVolumes: true }) }),
      volumes: {
        names: () =>
          process.outside(async () => [...(await disk.names()), ...archives.withArriving([]).map(({ name }) => name)]),
        list: (...which) => process.outside(() => disk.list(...which).then((all) => archives.withArriving(all))),
        remove: (...which) => process.outside(async () => (archives.refuseBusy(which[0]), disk.remove(...which))),
        has: (name) => archives.whenImported([name], () => process.outside(() => disk.has(name))),
        hasBindSource: async (path) => this.paths.has(path),
        hasBindFiles: (path, folder) => process.outside(async () => this.#world.folders.hasFiles(disk, path, folder)),
        keep: (name) => disk.keep(name),
        stamp: (name, stamp) => process.outside(() => disk.stamp(name, stamp)),
        onChange: (handle) => (disk.onChange(handle), archives.onChange(handle)),
        archives,
        moves: {
          facts: (name, withSize) => process.outside(() => disk.moves.facts(name, withSize)),
          create: (original, mark) => process.outside(() => disk.moves.create(original, mark)),
          mark: (name, mark) => process.outside(() => disk.moves.mark(name, mark)),
          transfer: (transfer) => this.#transfer(transfer, process),
        },
      },
      discard: (taskId) => executor.discard(taskId).then(() => disk.removeOf(taskId)),
      controller(task, dependencies) {
        const controller = executor.controller(task, dependencies);
        users.set(
          task.id,
          listTaskVolumes(task, undefined).map(({ name }) => name),
        );
        const release = <T>(result: T) => (disk.release(task.id), result);
        return {
          ...controller,
          ...disk.report(task, controller),
          prepare: (signal) =>
            archives.whenImported(users.get(task.id) ?? [], async () => {
              disk.use(task);
              return controller.prepare(signal).catch((error: unknown) => {
                // A task without its image has no container that could use a volume.
                if (isKind(error, 'not_found')) disk.release(task.id);
                throw error;
              });
            }),
          wait: (signal) => controller.wait(signal).then(release),
          shutdown: () => controller.shutdown().then(release),
          halt: () => controller.halt().then(release),
          remove: () => controller.remove().then(() => disk.removeOf(task.id)),
        };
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
  readonly #terminal: Terminal;
  #cancel = () => {};

  constructor(world: World, seed: number) {
    this.#terminal = new Terminal(world, seededRandom(seed * 8 + 1_000_003));
  }

  start(): void {
    const { world } = this.#terminal;
    this.#cancel = world.clock.timer(this.#terminal.between(1_000, 6_000), () => {
      world.run(moveTask(this.#terminal));
      this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }
}
