/**
 * An operator who runs applications with data: one seeded command after the other, among the
 * faults. `Files` judges what the containers find. Afterwards every service whose data is
 * reachable has to run.
 */
import { sleep } from '../../../src/lib/clock.ts';
import { seededRandom } from '../../../src/lib/random.ts';
import type { Service } from '../../../src/model/objects.ts';
import { mountsOf } from '../files.ts';
import type { World } from '../world.ts';
import { HostCommands } from './hosts.ts';
import { ServiceCommands, scheduleLabel } from './services.ts';
import { Terminal } from './terminal.ts';
import { importVolume, moveTask, moveVolume, prune, removeVolume } from './volumes.ts';

type Command = () => unknown;

export class Operator {
  readonly #world: World;
  readonly #terminal: Terminal;
  readonly #services: ServiceCommands;
  readonly #hosts: HostCommands;
  #isActive = false;
  /** No command is under way. */
  idle = true;

  constructor(world: World, seed: number) {
    this.#world = world;
    this.#terminal = new Terminal(world, seededRandom(seed * 8 + 6));
    this.#services = new ServiceCommands(this.#terminal);
    this.#hosts = new HostCommands(this.#terminal);
  }

  start(): void {
    const terminal = this.#terminal;
    // Each run leaves some commands out, so that the others meet more often.
    const commands = this.#commands()
      .filter((_, at) => at === 0 || !terminal.oneIn(3))
      .flatMap(([weight, command]) => Array.from({ length: weight }, () => command));
    this.#isActive = true;
    this.#work(async () => {
      await this.#services.create('service');
      while (this.#isActive) {
        await terminal.pick(commands)?.();
        await sleep(this.#world.clock, terminal.oneIn(4) ? 1 : terminal.between(100, 2_000));
      }
    });
  }

  stop(): void {
    this.#isActive = false;
  }

  /** With their weights. */
  #commands(): readonly (readonly [number, Command])[] {
    const [terminal, services, hosts] = [this.#terminal, this.#services, this.#hosts];
    const onAny =
      <T>(items: () => readonly T[]) =>
      (command: (item: T) => unknown) =>
      () => {
        const item = terminal.pick(items());
        return item === undefined ? undefined : command(item);
      };
    const onService = onAny(() => terminal.services);
    const onVolume = onAny(() => this.#world.files.volumes);
    return [
      [10, () => services.create('service')],
      [2, () => services.create('job')],
      [2, () => services.create('schedule')],
      [4, () => services.startRun()],
      [6, onService((service) => services.deploy(service))],
      [5, onService((service) => services.rename(service))],
      [4, onService((service) => services.remove(service))],
      [6, onService((service) => services.act(service.stopped ? 'start' : 'stop', service))],
      [2, onService((service) => services.act('restart', service))],
      [5, onService((service) => services.scale(service))],
      [5, onService((service) => services.constrain(service))],
      [5, onVolume((volume) => hosts.drain(volume))],
      [8, onVolume((volume) => moveVolume(terminal, volume))],
      [5, onVolume((volume) => importVolume(terminal, volume))],
      [3, () => hosts.mountDisk()],
      [3, () => prune(terminal)],
      [2, onVolume((volume) => removeVolume(terminal, volume))],
      [3, () => moveTask(terminal)],
      [1, onVolume((volume) => terminal.oneIn(2) && hosts.loseFolder(volume))],
      [1, onVolume((volume) => terminal.oneIn(2) && hosts.loseHost(volume, services.commonHost))],
      [4, () => hosts.removeDeadHost()],
      [4, () => (terminal.oneIn(2) ? hosts.backUp() : hosts.restore())],
    ];
  }

  /** After the faults: takes away each good reason for a task to wait, and nothing else. */
  clearTheWay(): void {
    this.#repeat(() => {
      if (this.#hosts.listsDeadHost) return this.#hosts.removeDeadHost();
      for (const service of this.#terminal.services) {
        const hosts = this.#hostsOfVolumes(service);
        const constraints = service.spec.TaskTemplate.Placement?.Constraints ?? [];
        if (hosts.some((ofVolume) => ofVolume.length === 0) || this.#isCrossed(service))
          return this.#services.remove(service);
        if (constraints.length > 0) return this.#services.constrain(service, []);
      }
      return undefined;
    });
  }

  /** Why a drain is not over: it also moves the volumes of services that have no task. */
  undrained(): string | undefined {
    const { view, services } = this.#terminal;
    const isDrained = (host: string) => view?.get('node', host)?.spec.Availability === 'drain';
    const left = services.find((service) => this.#hostsOfVolumes(service).some((hosts) => hosts.every(isDrained)));
    return left && `a drain leaves the data of ${left.spec.Name} behind`;
  }

  /** Gives each service a task, which shows whether it still has its data. */
  startAll(): void {
    this.#repeat(() => {
      for (const service of this.#terminal.services) {
        const { [scheduleLabel]: schedule, ...Labels } = service.spec.Labels;
        if (service.stopped) return this.#services.act('start', service);
        if (service.spec.Mode.Replicated?.Replicas === 0) return this.#services.scale(service, 1);
        if (schedule !== undefined) return this.#services.update('unschedule', service, { Labels });
      }
      return undefined;
    });
  }

  /** No host has the data of both its volumes, and either move would overwrite another folder. */
  #isCrossed({ spec }: Service): boolean {
    const mounts = mountsOf({ spec: spec.TaskTemplate, slot: 1, serviceLabels: spec.Labels });
    const [one, other] = mounts.map(({ volume }) => this.#world.files.hostsWith(volume) ?? []);
    if (one === undefined || other === undefined || one.some((host) => other.includes(host))) return false;
    const hasBoth = (host: { readonly name: string }) => {
      const folders = this.#terminal.view?.get('node', host.name)?.volumes ?? [];
      return mounts.every(({ volume }) => folders.some(({ name, mark }) => name === volume && mark === undefined));
    };
    const holders = [...one, ...other];
    return holders.length > 0 && holders.every(hasBoth) && this.#world.agents.filter(hasBoth).length > 1;
  }

  /** For each volume that was written, the hosts that have the last write. */
  #hostsOfVolumes({ spec }: Service): readonly (readonly string[])[] {
    const { files } = this.#world;
    const { Replicated } = spec.Mode;
    const slots = Replicated ? Array.from({ length: Replicated.Replicas || 1 }, (_, at) => at + 1) : [0];
    return slots
      .flatMap((slot) => mountsOf({ spec: spec.TaskTemplate, slot, serviceLabels: spec.Labels }))
      .map(({ volume }) => files.hostsWith(volume)?.map(({ name }) => name))
      .filter((hosts) => hosts !== undefined);
  }

  /** Until `next` has no command left. */
  #repeat(next: () => Promise<unknown> | undefined): void {
    this.#work(async () => {
      for (let command = next(); command !== undefined || this.#terminal.view === undefined; command = next()) {
        await command;
        await sleep(this.#world.clock, 100);
      }
    });
  }

  #work(work: () => Promise<void>): void {
    this.idle = false;
    this.#world.run(work().then(() => void (this.idle = true)));
  }
}
