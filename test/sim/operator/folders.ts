/**
 * A further operator, whose services keep their files in no named volume. The first operator's
 * commands meet these services, too. `Folders` judges what their containers find.
 */

import { sleep } from '../../../src/lib/clock.ts';
import type { Service } from '../../../src/model/objects.ts';
import type { Mount, ServiceSpec } from '../../../src/model/spec.ts';
import { anonymousFolder, mountsOfSlot } from '../files.ts';
import { localRoot, sharedRoot } from '../folders.ts';
import type { HostCommands } from './hosts.ts';
import type { ServiceCommands } from './services.ts';
import type { Terminal } from './terminal.ts';

const own = '{{.Service.Name}}';
const boundOptions = { type: 'none', o: 'bind', device: `${localRoot}/${own}` };

/** By the name of a service, which returns after its removal. */
const mounts: Readonly<Record<string, Mount>> = {
  notes: { Type: 'volume', Target: anonymousFolder },
  wiki: { Type: 'bind', Source: `${localRoot}/${own}`, Target: '/files' },
  media: { Type: 'bind', Source: `${sharedRoot}/${own}`, Target: '/files' },
  forum: {
    Type: 'volume',
    Source: `bound-${own}`,
    Target: '/files',
    VolumeOptions: { DriverConfig: { Name: 'local', Options: boundOptions } },
  },
};

export class FolderCommands {
  readonly #terminal: Terminal;
  readonly #services: ServiceCommands;
  readonly #hosts: HostCommands;
  /** Few, so that the commands of a run meet the same files. */
  readonly #names: readonly string[];

  constructor(terminal: Terminal, services: ServiceCommands, hosts: HostCommands) {
    this.#terminal = terminal;
    this.#services = services;
    this.#hosts = hosts;
    this.#names = ['notes', terminal.pick(['wiki', 'wiki', 'media', 'forum'])];
  }

  async create(): Promise<void> {
    for (const name of this.#names) await this.#create(name);
  }

  /** Gives one command. */
  async act(): Promise<void> {
    const [terminal, services, hosts] = [this.#terminal, this.#services, this.#hosts];
    await sleep(terminal.world.clock, terminal.between(2_000, 9_000));
    const name = terminal.pick(this.#names);
    const service = terminal.view?.serviceByName(name);
    if (service === undefined) return this.#create(name);
    const { files, folders } = terminal.world;
    const kept = mountsOfSlot(service, 1).flatMap(({ volume }) => files.holdersOf(volume));
    const holders = [...folders.hostsWith(name), ...kept].map((host) => host.name);
    await terminal.pick<() => unknown>([
      () => services.act('restart', service),
      () => services.deploy(service),
      () => services.constrain(service),
      () => services.remove(service).then(() => this.#create(name)),
      () => hosts.drainOneOf(holders),
      () => hosts.drainOneOf(holders),
      () => terminal.oneIn(2) && hosts.kill(holders, services.commonHost),
      // The first operator gives volumes up.
      () => mounts[name].Source && this.#startEmpty(service),
    ])();
  }

  async #create(Name: string): Promise<void> {
    const terminal = this.#terminal;
    // Only a service of the same image gets a kept volume back, and only one that stops first keeps it.
    const kept = [...(terminal.view?.list('volume') ?? [])].findLast(({ keptFor }) => keptFor?.service === Name);
    const Image = `${kept?.keptFor.repository ?? `registry.example/${Name}`}:1`;
    const mayOverlap = Boolean(mounts[Name].Source) && terminal.oneIn(3);
    const spec: ServiceSpec = {
      Name,
      Labels: {},
      Mode: { Replicated: { Replicas: 1 } },
      TaskTemplate: {
        ContainerSpec: { Image, Mounts: [mounts[Name]] },
        RestartPolicy: { Condition: 'any', Delay: terminal.between(0, 2) * 1e9 },
      },
      UpdateConfig: { Order: mayOverlap ? 'start-first' : 'stop-first' },
    };
    await terminal.call(`create ${Name}`, 'service.create', { spec });
  }

  async #startEmpty({ id, spec: { Name } }: Service): Promise<void> {
    const terminal = this.#terminal;
    const request = { task: `${Name}.1`, withoutData: true, ...(terminal.oneIn(2) && { node: terminal.anyHost() }) };
    const undo = terminal.world.folders.giveUp(Name);
    const outcome = await terminal.about([id], () => terminal.call(`start ${Name} empty`, 'task.move', request));
    if (outcome === 'refused') undo();
  }
}
