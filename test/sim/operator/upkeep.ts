/** The operator's rarer commands, which look after the cluster. None of them gives data up. */

import { sleep } from '../../../src/lib/clock.ts';
import type { Service } from '../../../src/model/objects.ts';
import { isOneOff } from '../../../src/model/services/one-off.ts';
import { HostBlobs } from '../blobs.ts';
import { changeAccess } from './access.ts';
import type { HostCommands } from './hosts.ts';
import { builds, pushBuild } from './objects.ts';
import type { Terminal } from './terminal.ts';

export class UpkeepCommands {
  readonly #terminal: Terminal;
  readonly #hosts: HostCommands;
  #hasRecovered = false;

  constructor(terminal: Terminal, hosts: HostCommands) {
    this.#terminal = terminal;
    this.#hosts = hosts;
    for (const manager of terminal.world.managers) manager.blobs = new HostBlobs(terminal.world);
  }

  /** Ends a pause or a one-off task, which would keep the cluster from settling. Undefined: there is none. */
  takeBack(): Promise<unknown> | undefined {
    const { view } = this.#terminal;
    const paused = [...(view?.list('node') ?? [])].find(({ spec }) => spec.Availability === 'pause');
    if (paused !== undefined) return this.#hosts.setAvailability(paused.id, 'active');
    const oneOff = [...(view?.list('service') ?? [])].find(({ spec }) => isOneOff(spec.Labels));
    return oneOff && this.#terminal.call(`end ${oneOff.spec.Name}`, 'service.remove', { id: oneOff.id });
  }

  pause(volume: string): Promise<void> {
    const [holder] = this.#terminal.world.files.holdersOf(volume);
    return this.#hosts.setAvailability(holder?.name ?? this.#terminal.anyHost(), 'pause');
  }

  runOneOff({ id, spec }: Service): Promise<unknown> {
    const command = { Args: ['true'], Tty: false, OpenStdin: false };
    return this.#terminal.call(`run a command of ${spec.Name}`, 'service.oneOff', { service: id, command });
  }

  returnToRevision({ id, meta, spec, revision = 1 }: Service): Promise<unknown> {
    const to = this.#terminal.between(1, revision);
    this.#terminal.world.files.recall(spec.Name);
    return this.#terminal.call(`return ${spec.Name} to ${to}`, 'service.rollback', { id, version: meta.version, to });
  }

  createVolume(Name: string): Promise<unknown> {
    return this.#terminal.call(`create the volume ${Name}`, 'volume.create', { spec: { Name, Labels: {} } });
  }

  updateConfig(): Promise<unknown> | undefined {
    const config = this.#terminal.view?.configByName('spare');
    if (config === undefined) return undefined;
    const { id, meta, spec } = config;
    const request = { id, version: meta.version, spec: { ...spec, Data: btoa(`${atob(spec.Data)}x`) }, roll: true };
    return this.#terminal.call('update a config', 'config.update', request);
  }

  restoreSecret(): Promise<unknown> | undefined {
    const { view } = this.#terminal;
    const earlier = [...(view?.list('secret') ?? [])].find(({ replacedAt }) => replacedAt !== undefined);
    const current = earlier && view?.secretByName(earlier.spec.Name);
    if (earlier === undefined || current === undefined) return undefined;
    const request = { id: earlier.id, replaces: current.id };
    return this.#terminal.call(`restore the secret ${earlier.spec.Name}`, 'secret.restore', request);
  }

  changeImages(): Promise<unknown> {
    const terminal = this.#terminal;
    const build = terminal.between(1, builds.length);
    if (terminal.oneIn(2)) return pushBuild(terminal, build);
    if (terminal.oneIn(2)) return terminal.run('prune the images', ({ images }) => images.prune({}, 'operator'));
    return terminal.call('remove an image', 'image.remove', { name: 'shop/web:1' });
  }

  changeAccess(): Promise<unknown> {
    return changeAccess(this.#terminal);
  }

  readmit(): Promise<unknown> {
    const id = this.#terminal.anyHost();
    return this.#terminal.call(`readmit ${id}`, 'node.readmit', { id });
  }

  /** The followers lose their disks, once in a run. The leader has every write, and goes on alone. */
  async recover(): Promise<void> {
    const { world } = this.#terminal;
    if (this.#hasRecovered) return;
    await world.faults.sparingManagers(async () => {
      await sleep(world.clock, 5_000); // a leader that was cut off learns of its successor
      const survivor = world.leader();
      if (survivor === undefined) return;
      this.#hasRecovered = true;
      world.trace(`operator: recover on ${survivor.name}`);
      const lost = world.managers.filter((manager) => manager !== survivor);
      for (const manager of lost) {
        manager.crash();
        manager.loseLog();
      }
      await survivor.recover();
      for (const manager of lost) world.run(manager.start());
    });
  }
}
