/** The operator's commands on nodes and on the cluster, and the disasters that call for them. */
import { sleep } from '../../../src/lib/clock.ts';
import type { Availability } from '../../../src/model/spec.ts';
import type { Terminal } from './terminal.ts';

export class HostCommands {
  readonly #terminal: Terminal;
  #backup: Uint8Array | undefined;
  #backedUpAt = 0;
  #hasRestored = false;
  /** A host that is gone for good, and the volumes that it had. */
  #dead: { readonly name: string; readonly volumes: readonly string[] } | undefined;
  /** Brings the folder back that was lost last, unless another has taken its place. */
  mountDisk = async () => {};

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  /** Drains a node with this volume, or ends the drain that is under way. */
  async drain(volume: string): Promise<void> {
    const { world, view } = this.#terminal;
    const drained = world.agents.find(({ name }) => view?.get('node', name)?.spec.Availability === 'drain');
    if (drained !== undefined) return this.#set(drained.name, 'active');
    return this.#set(world.files.hostsWith(volume)?.[0]?.name ?? this.#terminal.anyHost(), 'drain');
  }

  async #set(id: string, Availability: Availability): Promise<void> {
    const node = this.#terminal.view?.get('node', id);
    if (node === undefined) return;
    const request = { id, version: node.meta.version, spec: { ...node.spec, Availability } };
    await this.#terminal.call(`${Availability} ${id}`, 'node.update', request);
  }

  /** A host boots without a volume's folder, as with a disk that is not mounted. */
  loseFolder(volume: string): void {
    const { world } = this.#terminal;
    const host = world.files.hostsWith(volume)?.[0];
    if (host === undefined) return;
    world.trace(`${host.name} loses the folder of "${volume}"`);
    host.powerOff();
    const found = world.files.destroyed(volume, host);
    const putBack = host.volumes.disk.vanish(volume);
    this.mountDisk = async () => {
      this.mountDisk = async () => {};
      if (await host.volumes.disk.has(volume)) return;
      world.trace(`${host.name} has the folder of "${volume}" again`);
      putBack();
      found();
    };
    host.start();
    this.#excuseUnknown();
  }

  /** A worker with this volume dies for good, once in a run. */
  loseHost(volume: string, spared: string): void {
    const { world } = this.#terminal;
    const host = world.files.hostsWith(volume)?.find(({ name }) => name !== spared && name.startsWith('a'));
    if (host === undefined || this.#dead !== undefined) return;
    world.trace(`${host.name} dies for good`);
    this.#dead = { name: host.name, volumes: world.files.volumes.filter((one) => host.volumes.disk.contents.has(one)) };
    for (const name of this.#dead.volumes) world.files.destroyed(name, host);
    world.scrap(host);
    this.#excuseUnknown();
  }

  /** A restore brings a removed node back. */
  get listsDeadHost(): boolean {
    return this.#terminal.view?.get('node', this.#dead?.name ?? '') !== undefined;
  }

  /** This gives up only the data that no other host has. */
  async removeDeadHost(): Promise<void> {
    if (this.#dead === undefined || !this.listsDeadHost) return;
    const { files } = this.#terminal.world;
    const { name: id, volumes } = this.#dead;
    const consents = this.#lost(volumes).map((volume) => files.giveUp(volume, {}));
    const outcome = await this.#terminal.call(`forget ${id}`, 'node.remove', { id, force: true });
    if (outcome === 'refused') for (const consent of consents) consent.refused();
  }

  async backUp(): Promise<void> {
    await this.#terminal.run('backup', async (backend) => {
      const chunks: Uint8Array[] = [];
      const takenAt = this.#terminal.world.clock.monotonic();
      for await (const chunk of await backend.backup()) chunks.push(chunk);
      if (this.#hasRestored) return;
      this.#backup = Buffer.concat(chunks);
      this.#backedUpAt = takenAt;
    });
  }

  /** All managers lose their disks, once in a run. The faults of the workers go on. */
  async restore(): Promise<void> {
    const { world } = this.#terminal;
    const backup = this.#backup;
    if (backup === undefined || this.#hasRestored) return;
    this.#hasRestored = true;
    await world.faults.sparingManagers(async () => {
      for (const manager of world.managers) manager.crash();
      await sleep(world.clock, 100); // a restart that was under way starts its manager once more
      for (const manager of world.managers) {
        manager.crash();
        manager.loseLog();
      }
      world.trace('operator: restore');
      world.files.recall();
      this.#excuseUnknown();
      await world.managers[1]?.restore(backup);
      for (const manager of world.managers) world.run(manager.start());
      world.trace('operator: restore: done');
    });
  }

  /** No store can know of data that is newer than the backup, and on no disk any more. */
  #excuseUnknown(): void {
    const { files } = this.#terminal.world;
    if (!this.#hasRestored) return;
    for (const volume of this.#lost(files.volumes))
      if (files.existsSince(volume) >= this.#backedUpAt) files.giveUp(volume, {});
  }

  #lost(volumes: readonly string[]): readonly string[] {
    return volumes.filter((volume) => this.#terminal.world.files.hostsWith(volume)?.length === 0);
  }
}
