/** The operator's commands on nodes and on the cluster, and the disasters that call for them. */
import { sleep } from '../../../src/lib/clock.ts';
import type { Availability } from '../../../src/model/spec.ts';
import { hasEnded } from '../../../src/model/volumes/move.ts';
import { fetchState } from '../../../src/node/recovery/offsite.ts';
import type { AgentHost } from '../agent-host.ts';
import { mountsOf } from '../files.ts';
import { ProcessClock } from '../process-clock.ts';
import type { BackupCommands } from './backups.ts';
import type { Outside } from './outside.ts';
import type { Terminal } from './terminal.ts';

const deadMax = 2;

export class HostCommands {
  readonly #terminal: Terminal;
  readonly #backups: BackupCommands;
  #backup: Uint8Array | undefined;
  #backedUpAt = 0;
  #hasRestored = false;
  /** The hosts that are gone for good, and the volumes that they had. */
  readonly #dead: string[] = [];
  /** By volume: the disk with the folder that was lost last. */
  readonly #unmounted = new Map<string, { readonly host: AgentHost; readonly mount: () => Promise<void> }>();

  constructor(terminal: Terminal, backups: BackupCommands) {
    this.#terminal = terminal;
    this.#backups = backups;
  }

  /** Drains a node with this volume, or ends the drain that is under way. */
  drain(volume: string): Promise<void> {
    return this.drainOneOf(this.#terminal.world.files.holdersOf(volume).map(({ name }) => name));
  }

  async drainOneOf([first]: readonly string[]): Promise<void> {
    const { world, view } = this.#terminal;
    const drained = world.agents.find(({ name }) => view?.get('node', name)?.spec.Availability === 'drain');
    if (drained !== undefined) return this.setAvailability(drained.name, 'active');
    return this.setAvailability(first ?? this.#terminal.anyHost(), 'drain');
  }

  async changeDataPath(): Promise<void> {
    const mode = this.#terminal.view?.cluster()?.dataPath?.wanted === 'encrypted' ? 'plain' : 'encrypted';
    await this.#terminal.call(`make the data path ${mode}`, 'cluster.dataPath', { mode });
  }

  async setAvailability(id: string, Availability: Availability): Promise<void> {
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
    const mount = async () => {
      if (await host.volumes.disk.has(volume)) return;
      world.trace(`${host.name} has the folder of "${volume}" again`);
      putBack();
      found();
    };
    this.#unmounted.set(volume, { host, mount });
    host.start();
    this.#excuseUnknown();
  }

  /** Brings the folder back, unless another has taken its place. False: its disk is gone. */
  mountDisk(volume: string): Promise<void> | false {
    const disk = this.#unmounted.get(volume);
    this.#unmounted.delete(volume);
    return disk !== undefined && this.#terminal.world.agents.includes(disk.host) && disk.mount();
  }

  /** A worker with this volume dies for good. */
  loseHost(volume: string, spared: string): void {
    const names = this.#terminal.world.files.hostsWith(volume)?.map(({ name }) => name) ?? [];
    this.kill(names, spared);
  }

  /** One end of a move dies for good, in a phase that chance alone would rarely hit. */
  async loseHostOfMove(volume: string, spared: string): Promise<void> {
    const terminal = this.#terminal;
    const phase = terminal.pick(['copying', 'verifying', 'verifying', 'switched']);
    for (let looks = 0; looks < 400; looks++) {
      const move = [...(terminal.view?.list('move') ?? [])].findLast(({ volumes }) => volumes.includes(volume));
      if (move === undefined || hasEnded(move.phase)) return;
      if (move.phase === phase) return this.kill([terminal.oneIn(3) ? move.to : move.from], spared);
      await sleep(terminal.world.clock, 50);
    }
  }

  /** One of these workers dies for good. */
  kill(candidates: readonly string[], spared: string): void {
    const { world } = this.#terminal;
    const host = world.agents.find(({ name }) => candidates.includes(name) && name !== spared && name.startsWith('a'));
    if (host === undefined || this.#dead.length === deadMax) return;
    world.trace(`${host.name} dies for good`);
    this.#dead.push(host.name);
    for (const name of host.volumes.disk.contents.keys()) world.files.destroyed(name, host);
    world.scrap(host);
    this.#excuseUnknown();
  }

  /** A restore brings a removed node back. */
  get listsDeadHost(): boolean {
    return this.#dead.some((name) => this.#terminal.view?.get('node', name) !== undefined);
  }

  /** This gives up no data. */
  async removeDeadHost(): Promise<void> {
    const dead = this.#dead.find((name) => this.#terminal.view?.get('node', name) !== undefined);
    if (dead === undefined) return;
    await this.#terminal.call(`forget ${dead}`, 'node.remove', { id: dead, force: true });
  }

  /** Removes the living node of a database by mistake, which gives no data up. False: there is none. */
  async removeLivingHost(spared: string): Promise<boolean> {
    const { world, view } = this.#terminal;
    const isSuitable = ({ executor }: AgentHost) =>
      executor.running().some((id) => mountsOf(view.get('task', id)).length > 0);
    const host = world.agents.find((one) => one.name.startsWith('a') && one.name !== spared && isSuitable(one));
    if (host === undefined) return false;
    return (await this.#terminal.call(`remove ${host.name}`, 'node.remove', { id: host.name, force: true })) === 'done';
  }

  /** False: that host no longer exists. */
  rejoin(name: string): Promise<void> | false {
    const { world } = this.#terminal;
    const host = world.agents.find((one) => one.name === name && one.removed);
    return host !== undefined && world.rejoin(host);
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
  async restore(from: 'file' | Outside): Promise<void> {
    const { world } = this.#terminal;
    if (this.#hasRestored || (from === 'file' ? this.#backup : from.repository.runs[0]) === undefined) return;
    this.#hasRestored = true;
    await world.faults.sparingManagers(async () => {
      for (const manager of world.managers) manager.crash();
      await sleep(world.clock, 100); // a restart that was under way starts its manager once more
      for (const manager of world.managers) {
        manager.crash();
        manager.loseLog();
      }
      world.trace(`operator: restore from ${from === 'file' ? 'a file' : 'the repository'}`);
      if (from === 'file') this.#backups.knownSince = world.clock.now();
      else await this.#fetch(from);
      world.files.recall();
      this.#excuseUnknown();
      await world.managers[1]?.restore(this.#backup ?? Buffer.of());
      for (const manager of world.managers) world.run(manager.start());
      world.trace('operator: restore: done');
    });
  }

  async #fetch(outside: Outside): Promise<void> {
    const { clock } = this.#terminal.world;
    outside.heal();
    const { file, run } = await fetchState(outside.repository.open(new ProcessClock(clock, 'new')), '');
    this.#backup = file;
    this.#backedUpAt = outside.repository.beganAt(run.id);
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
