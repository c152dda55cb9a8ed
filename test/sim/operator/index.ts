/**
 * An operator who runs applications with data: one seeded command after the other, among the
 * faults. Backups and restores go on beside the later commands. `Files` judges what the containers
 * find, `Bystanders` what else a command touches, and `Remedies` the way back to health.
 */

import { sleep } from '../../../src/lib/clock.ts';
import { seededRandom } from '../../../src/lib/random.ts';
import type { Service } from '../../../src/model/objects.ts';
import { hasFiles, listCopies } from '../../../src/volumes/claims.ts';
import { mountsOfSlot } from '../files.ts';
import type { World } from '../world.ts';
import { BackupCommands } from './backups.ts';
import { Bystanders } from './bystanders.ts';
import { DataOperator } from './data/index.ts';
import { FolderCommands } from './folders.ts';
import { HostCommands } from './hosts.ts';
import { createOrRemove, rotateSecret } from './objects.ts';
import { Outside } from './outside.ts';
import { Overlaps } from './overlaps.ts';
import { Remedies } from './remedies.ts';
import { isConstrained, ServiceCommands, scheduleLabel } from './services.ts';
import { SiteCommands } from './site.ts';
import { StackCommands } from './stacks.ts';
import { Terminal } from './terminal.ts';
import { UpkeepCommands } from './upkeep.ts';
import { importVolume, moveTask, moveVolume, prune, removeVolume } from './volumes.ts';

/** By `seed % 50`. These runs have only the commands of a theme, which then meet all the time. */
const themes: Readonly<Record<number, Theme>> = { 45: 'failed releases', 46: 'lost moves' };

type Theme = 'failed releases' | 'lost moves';
/** Commands with their weights, and the themes that they belong to. */
type Weighted = readonly (readonly [number, () => unknown, ...Theme[]])[];

export class Operator {
  readonly overlaps: Overlaps;
  readonly #world: World;
  readonly #terminal: Terminal;
  readonly #outside: Outside;
  readonly #services: ServiceCommands;
  readonly #backups: BackupCommands;
  readonly #hosts: HostCommands;
  /** Only a quarter of the runs have these, because they thin out the commands on data. */
  readonly #upkeep: UpkeepCommands | undefined;
  /** For the same reason, only an eighth of the runs deploy stacks. */
  readonly #stacks: StackCommands | undefined;
  /** Another quarter has this. */
  readonly #site: SiteCommands | undefined;
  /** Three runs of four have this, but not those below seed 200, on which rare pairs are listed. */
  readonly #folders: FolderCommands | undefined;
  /** From seed 300 on, every second hundred has this. */
  readonly #data: DataOperator | undefined;
  readonly #bystanders: Bystanders;
  readonly #remedies: Remedies;
  readonly #underWay: Promise<unknown>[] = [];
  readonly #theme: Theme | undefined;
  /** Most clusters are never recovered, so four runs of seven have no command for that. */
  readonly #mayRecover: boolean;
  readonly #removesWrongHost: boolean;
  #isActive = false;
  #steps = 0;
  /** Most commands are about the volume of the one before, so that they meet. */
  #focus: string | undefined;

  constructor(world: World, seed: number) {
    const terminal = new Terminal(world, seededRandom(seed * 8 + 6));
    this.#world = world;
    this.#terminal = terminal;
    this.#theme = themes[seed % 50];
    this.#mayRecover = seed % 7 < 3;
    this.#removesWrongHost = seed % 20 === 0;
    this.overlaps = new Overlaps(terminal);
    this.#outside = new Outside(terminal, this.overlaps);
    this.#services = new ServiceCommands(terminal);
    this.#backups = new BackupCommands(terminal, this.#outside.repository, this.overlaps);
    this.#hosts = new HostCommands(terminal, this.#backups);
    this.#upkeep = seed % 10 === 1 ? new UpkeepCommands(terminal, this.#hosts) : undefined;
    this.#stacks = seed % 20 === 16 ? new StackCommands(terminal) : undefined;
    this.#site = seed % 10 === 5 ? new SiteCommands(terminal) : undefined;
    const hasFolders = Math.floor(seed / 200) % 4 !== 0;
    this.#folders = hasFolders ? new FolderCommands(terminal, this.#services, this.#hosts) : undefined;
    this.#data = seed >= 300 && Math.floor(seed / 100) % 2 === 1 ? new DataOperator(world, seed) : undefined;
    this.#bystanders = new Bystanders(terminal);
    this.#remedies = new Remedies(terminal, { services: this.#services, hosts: this.#hosts, backups: this.#backups });
  }

  /** Before the faults. Most runs begin with data that has a backup. */
  async prepare(): Promise<void> {
    await this.#outside.connect();
    this.#world.dataPaths.closeSomeTurns();
    await this.#site?.create();
    await this.#folders?.create();
    await this.#data?.create();
    for (let count = 0; count < 2; count++) await this.#services.create('service');
    if (this.#terminal.oneIn(4)) return;
    await sleep(this.#world.clock, 2_500);
    await this.#backups.work({ kind: 'run' });
  }

  start(): void {
    const terminal = this.#terminal;
    // Each run leaves some commands out, so that the others meet more often.
    const commands = [
      ...this.#onServices(),
      ...this.#onVolumes(),
      ...this.#onCluster(),
      ...this.#inUpkeep(),
      ...this.#inRecovery(),
      ...this.#onStacks(),
    ]
      .filter(([, , ...of], at) => (this.#theme ? of.includes(this.#theme) : at === 0 || !terminal.oneIn(3)))
      .flatMap(([weight, command]) => Array.from({ length: weight }, () => command));
    this.#isActive = true;
    this.#beside(async () => {
      while (this.#isActive && this.#site !== undefined) await this.#site.act();
    });
    this.#beside(async () => {
      while (this.#isActive && this.#folders !== undefined) await this.#folders.act();
    });
    this.#beside(async () => {
      while (this.#isActive && this.#data !== undefined) await this.#data.act();
    });
    this.#beside(async () => {
      while (this.#isActive) {
        if (this.#focus === undefined || terminal.oneIn(4)) this.#focus = terminal.pick(this.#world.files.volumes);
        await terminal.pick(commands)?.();
        await sleep(this.#world.clock, terminal.oneIn(4) ? 1 : terminal.between(100, 1_600));
      }
    });
  }

  stop(): void {
    this.#isActive = false;
  }

  /** After every step. */
  step(): void {
    this.#bystanders.step();
    if (++this.#steps % 25 === 0) this.overlaps.look();
  }

  #onNearService(command: (service: Service) => unknown): unknown {
    const terminal = this.#terminal;
    const near = terminal.services.filter((one) => volumesOf(one).includes(this.#focus ?? ''));
    const service = terminal.pick(near.length === 0 || terminal.oneIn(4) ? terminal.services : near);
    return service && command(service);
  }

  #onServices(): Weighted {
    const [terminal, services] = [this.#terminal, this.#services];
    const on = (command: (service: Service) => unknown) => () => this.#onNearService(command);
    return [
      [7, () => services.create('service')],
      [2, () => services.create('job')],
      [2, () => services.create('schedule')],
      [3, () => services.startRun()],
      [4, on((service) => services.deploy(service)), 'failed releases'],
      [6, on((service) => services.deploy(service, true)), 'failed releases'],
      [4, on((service) => services.migrate(service, terminal.oneIn(2)))],
      [2, on((service) => services.rollBack(service))],
      [4, on((service) => services.rename(service))],
      [3, on((service) => services.remove(service))],
      [5, on((service) => services.act(service.stopped ? 'start' : 'stop', service))],
      [2, on((service) => services.act('restart', service))],
      [4, on((service) => services.scale(service))],
      [4, on((service) => services.constrain(service))],
      [1, () => terminal.call('rebalance', 'task.rebalance', { services: [], dryRun: false })],
    ];
  }

  #onStacks(): Weighted {
    const stacks = this.#stacks;
    if (stacks === undefined) return [];
    return [[20, () => this.#onNearService((service) => this.#beside(() => stacks.deployWithRollback(service)))]];
  }

  #onVolumes(): Weighted {
    const [terminal, hosts, { commonHost }] = [this.#terminal, this.#hosts, this.#services];
    const on = (command: (volume: string) => unknown) => () => this.#focus && command(this.#focus);
    const moveAndLose = async (volume: string) => {
      await moveVolume(terminal, volume);
      this.#beside(() => hosts.loseHostOfMove(volume, commonHost));
    };
    return [
      [7, on((volume) => hosts.drain(volume))],
      [8, on((volume) => moveVolume(terminal, volume))],
      [4, on((volume) => (this.overlaps.look({ import: [volume] }), importVolume(terminal, volume)))],
      [7, on((volume) => this.#beside(() => this.#backups.restore(volume))), 'failed releases'],
      [7, on((volume) => this.#beside(() => this.#backups.restore(volume))), 'failed releases', 'lost moves'],
      [3, on((volume) => hosts.mountDisk(volume))],
      [3, () => prune(terminal), 'failed releases'],
      [2, on((volume) => removeVolume(terminal, volume))],
      [3, () => moveTask(terminal)],
      [1, on((volume) => terminal.oneIn(2) && hosts.loseFolder(volume))],
      [1, on((volume) => hosts.loseHost(volume, commonHost))],
      [2, on(moveAndLose), 'lost moves'],
    ];
  }

  #onCluster(): Weighted {
    const [terminal, hosts, backups, outside] = [this.#terminal, this.#hosts, this.#backups, this.#outside];
    return [
      [
        6,
        () => this.#beside(() => backups.work({ kind: terminal.oneIn(6) ? 'check' : 'run' })),
        'failed releases',
        'lost moves',
      ],
      [2, () => backups.resume()],
      [2, () => outside.repository.age(2)],
      [4, () => outside.fail()],
      [4, () => hosts.changeDataPath(), 'failed releases'],
      [1, () => terminal.call('test the notifications', 'cluster.testNotify', {})],
      [1, () => createOrRemove(terminal)],
      [1, () => rotateSecret(terminal)],
      [2, () => hosts.removeDeadHost()],
    ];
  }

  #inRecovery(): Weighted {
    if (!this.#mayRecover) return [];
    const [terminal, hosts, upkeep] = [this.#terminal, this.#hosts, this.#upkeep];
    return [
      [3, () => (terminal.oneIn(2) ? hosts.backUp() : hosts.restore('file'))],
      [1, () => hosts.restore(this.#outside)],
      [upkeep === undefined ? 0 : 2, () => upkeep?.recover()],
    ];
  }

  #inUpkeep(): Weighted {
    const upkeep = this.#upkeep;
    if (upkeep === undefined) return [];
    return [
      [4, () => this.#focus && upkeep.pause(this.#focus)],
      [5, () => this.#onNearService((service) => upkeep.runOneOff(service))],
      [6, () => upkeep.takeBack()],
      [4, () => this.#onNearService((service) => upkeep.returnToRevision(service))],
      [3, () => this.#focus && upkeep.createVolume(this.#focus)],
      [2, () => upkeep.updateConfig() ?? createOrRemove(this.#terminal)],
      [2, () => upkeep.restoreSecret() ?? rotateSecret(this.#terminal)],
      [5, () => upkeep.changeImages()],
      [2, () => upkeep.changeAccess()],
      [1, () => upkeep.readmit()],
    ];
  }

  /**
   * In half of the runs a host dies last of all, so that no random command mends what that breaks.
   */
  async lastCommands(): Promise<void> {
    this.#outside.heal();
    for (const work of this.#underWay) await work;
    await this.#data?.finish();
    const [terminal, { commonHost }] = [this.#terminal, this.#services];
    const volume = terminal.pick(terminal.services.flatMap(volumesOf));
    if (volume === undefined || terminal.oneIn(2)) return;
    if (terminal.oneIn(2)) return this.#hosts.loseHost(volume, commonHost);
    await moveVolume(terminal, volume);
    await this.#hosts.loseHostOfMove(volume, commonHost);
  }

  /** After the faults: follows the remedies. Only then are the dead hosts removed in any case. */
  async clearTheWay(): Promise<void> {
    // A scheduled run would keep the cluster from coming to rest.
    while (!(await this.#outside.configure({ 'tscluster.backup-schedule': '0 0 29 2 *' })))
      await sleep(this.#world.clock, 200);
    await this.#site?.mend();
    await this.#remedies.follow(() => this.#upkeep?.takeBack() ?? this.#unconstrain());
    if (!this.#hosts.listsDeadHost) return;
    await this.#remedies.follow(() => (this.#hosts.listsDeadHost ? this.#hosts.removeDeadHost() : this.#unconstrain()));
  }

  #unconstrain(): Promise<void> | undefined {
    const service = this.#terminal.services.find(isConstrained);
    return service && this.#services.unconstrain(service);
  }

  /** Why a drain is not over: it also moves the volumes of services that have no task. */
  undrained(): string | undefined {
    const { view, services } = this.#terminal;
    const { files } = this.#world;
    const isDrained = ({ name }: { name: string }) => view?.get('node', name)?.spec.Availability === 'drain';
    const isWhole = (service: Service) => volumesOf(service).every((one) => files.hostsWith(one)?.length !== 0);
    // A user has replaced the last write by files elsewhere, on which no task has started yet.
    const isReplaced = (volume: string) =>
      files.isGivenUp(volume) &&
      listCopies(view, volume).some(({ claim, node }) => claim !== undefined && !isDrained({ name: node.id }));
    const isLeft = (volume: string) => files.hostsWith(volume)?.every(isDrained) && !isReplaced(volume);
    const left = services.find((service) => isWhole(service) && volumesOf(service).some(isLeft));
    return left && `a drain leaves the data of ${left.spec.Name} behind`;
  }

  /** Gives each service a task, which shows whether it still has its data. */
  startAll(): Promise<void> {
    const wish = () => {
      for (const service of this.#terminal.services) {
        const { [scheduleLabel]: schedule, ...Labels } = service.spec.Labels;
        if (service.stopped && !this.#services.stopped.has(service.id))
          this.#world.fail(`${service.spec.Name} is left stopped, although no user has stopped it`);
        if (service.stopped) return this.#services.act('start', service);
        if (service.spec.Mode.Replicated?.Replicas === 0) return this.#services.scale(service, 1);
        if (schedule !== undefined) return this.#services.update('unschedule', service, { Labels });
      }
      return this.#unconstrain();
    };
    return this.#remedies.follow(wish, () => this.#world.wrongService() === undefined);
  }

  /** Once all runs: moves have left one real folder of each volume, and a backup gets them all. */
  async checkData(): Promise<void> {
    const { view, services } = this.#terminal;
    const { files, agents, restores } = this.#world;
    const written = services.flatMap(volumesOf).filter((volume) => files.holdersOf(volume).length > 0);
    for (const volume of written.filter((one) => files.hasOneHistory(one))) {
      const real = view && listCopies(view, volume).flatMap((one) => (hasFiles(view, one) ? one.node.id : []));
      // A task that never started may have left an empty folder.
      const hosts = agents.filter(({ name, volumes }) => real?.includes(name) && volumes.disk.contents.get(volume));
      const strays = hosts.filter((one) => restores.hasStray(volume, one) && !files.holdersOf(volume).includes(one));
      if (hosts.length - strays.length !== 1) this.#world.fail(`"${volume}" has real files on ${hosts.length} nodes`);
    }
    await this.#outside.endNotifications();
    await this.#backups.check(services.flatMap(volumesOf), (volume) => this.#remedies.mountDisk(volume));
  }

  /** In one run of twenty, once all is saved: removes a living node, and follows the advice. */
  async removeWrongHost(): Promise<void> {
    if (!this.#removesWrongHost || !(await this.#hosts.removeLivingHost(this.#services.commonHost))) return;
    await this.startAll();
  }

  #beside(work: () => Promise<unknown>): void {
    const done = work().then(() => {});
    this.#world.run(done);
    this.#underWay.push(done);
  }
}

function volumesOf(service: Service): readonly string[] {
  const { Replicated } = service.spec.Mode;
  const slots = Replicated ? Array.from({ length: Replicated.Replicas || 1 }, (_, at) => at + 1) : [0];
  return slots.flatMap((slot) => mountsOfSlot(service, slot)).map(({ volume }) => volume);
}
