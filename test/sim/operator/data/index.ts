/** Draws the commands of `DataCommands`. It has its own random numbers, so that it changes no other user's. */
import { sleep } from '../../../../src/lib/clock.ts';
import { seededRandom } from '../../../../src/lib/random.ts';
import type { World } from '../../world.ts';
import { Terminal } from '../terminal.ts';
import { type Application, type DrawnMount, database, mountKinds, type Release, site } from './applications.ts';
import { DataCommands, type Edit, serviceNames, stacks } from './commands.ts';

const habits: readonly Release['writes'][] = ['at the start', 'at the start', 'later', 'at the stop', 'never'];
/** Some commands meet the one before, and most a service at rest. */
const pausesMs = [100, 2_000, 8_000, 8_000, 12_000];

export class DataOperator {
  readonly #terminal: Terminal;
  readonly #application: Application;
  readonly #commands: DataCommands;
  /** `stack rollback` would then leave two services. */
  #hasRenamed = false;

  constructor(world: World, seed: number) {
    const terminal = new Terminal(world, seededRandom(seed * 8 + 2_000_003));
    this.#terminal = terminal;
    this.#application = terminal.oneIn(3) ? database : site;
    this.#commands = new DataCommands(terminal, {
      name: serviceNames[0],
      image: terminal.pick(this.#application.images.filter((image) => !/broken|crashing/.test(image))),
      mounts: terminal.oneIn(2) ? [] : this.#drawMounts([]),
      writes: terminal.pick(habits),
      hasRoute: this.#application === site && terminal.oneIn(2),
      onFailure: terminal.pick(['pause', 'rollback']),
    });
  }

  create(): Promise<void> {
    return this.#commands.repeat();
  }

  /** Waits, and gives one command. */
  async act(): Promise<void> {
    const [terminal, commands] = [this.#terminal, this.#commands];
    await this.#wait();
    if (terminal.view === undefined || Number.isFinite(terminal.world.msSinceRecovery)) return;
    if (commands.service === undefined) return this.#createAgain();
    if (commands.service.stopped && terminal.oneIn(2)) return commands.act('start');
    const weighted: readonly (readonly [number, () => unknown])[] = [
      [10, () => this.#edit('stack deploy')],
      [3, () => this.#edit('service update')],
      [3, () => this.#edit('docker')],
      [4, () => this.#deploySetting()],
      [2, () => this.#rename()],
      [2, () => commands.repeat()],
      [3, () => commands.rollBack(this.#hasRenamed || terminal.oneIn(2) ? 'service' : 'stack')],
      [2, () => commands.act(terminal.pick(['restart', 'stop']))],
      [2, () => commands.scale(this.#drawReplicas())],
      [2, () => commands.pause(() => this.#wait().then(() => terminal.oneIn(3) && this.#edit('service update')))],
      [3, () => commands.remove(terminal.pick(['', '', '--detach=false', '--detach=false', '--volumes']))],
      [1, () => this.#crash()],
    ];
    await terminal.pick(weighted.flatMap(([weight, command]) => Array.from({ length: weight }, () => command)))();
  }

  /** Gives the last tokens a reader, and removes the stack. */
  async finish(): Promise<void> {
    const [{ clock }, commands] = [this.#terminal.world, this.#commands];
    if (commands.service !== undefined) await commands.act(commands.service.stopped ? 'start' : 'restart');
    await sleep(clock, 8_000);
    while (!commands.isRemoved) await commands.remove().then(() => sleep(clock, 500));
  }

  #wait(): Promise<void> {
    return sleep(this.#terminal.world.clock, this.#terminal.pick(pausesMs));
  }

  #drawReplicas(): number {
    return this.#terminal.pick(this.#commands.file.replicas === 1 ? [0, 2, 3] : [0, 1, 1, 1, 1, 2, 3]);
  }

  /** Puts a mount at one target, or takes one away. A source that was elsewhere moves. */
  #drawMounts(mounts: readonly DrawnMount[]): readonly DrawnMount[] {
    const terminal = this.#terminal;
    if (mounts.length > 0 && terminal.oneIn(3)) return mounts.toSpliced(terminal.between(0, mounts.length - 1), 1);
    const added = { ...terminal.pick(mountKinds), target: terminal.pick(this.#application.targets) };
    const stays = ({ target, source }: DrawnMount) => target !== added.target && (!source || source !== added.source);
    return [...mounts.filter(stays), added].toSorted((one, other) => one.target.length - other.target.length);
  }

  #drawEdit(): Edit {
    const [terminal, { images, pgData }] = [this.#terminal, this.#application];
    const drawImage = () => ({ image: terminal.pick(images) });
    const drawMounts = () => ({ mounts: this.#drawMounts(this.#commands.file.release.mounts) });
    const drawVariable = () => ({ pgData: terminal.pick(pgData) });
    const drawOne = () => terminal.pick([drawImage, drawImage, drawMounts, drawMounts, drawVariable])();
    const isBroken = /broken|crashing/.test(this.#commands.file.release.image);
    return {
      ...drawOne(),
      ...(terminal.oneIn(5) && drawOne()),
      ...(isBroken && terminal.oneIn(2) && drawImage()),
      ...(terminal.oneIn(3) && { writes: terminal.pick(habits) }),
    };
  }

  #edit(client: 'stack deploy' | 'service update' | 'docker'): Promise<unknown> {
    return this.#commands.change(this.#drawEdit(), { client, consents: this.#terminal.oneIn(2) });
  }

  #deploySetting(): Promise<unknown> {
    const [terminal, { isSticky, release }] = [this.#terminal, this.#commands.file];
    const edit = terminal.pick<Edit>([
      { replicas: this.#drawReplicas() },
      { replicas: this.#drawReplicas() },
      { isSticky: !isSticky || terminal.oneIn(2) },
      { onFailure: release.onFailure === 'pause' ? 'rollback' : 'pause' },
    ]);
    return this.#commands.change({ isSticky: true, ...edit }, { consents: terminal.oneIn(2) });
  }

  async #rename(): Promise<unknown> {
    const terminal = this.#terminal;
    const { release } = this.#commands.file;
    const name = serviceNames.find((one) => one !== release.name);
    // Two services cannot share a route or a database.
    const keepsStrays = this.#application === site && !release.hasRoute && terminal.oneIn(3);
    this.#hasRenamed = true;
    // The rename of a site that serves is refused.
    if (release.hasRoute && this.#commands.service !== undefined) await this.#commands.act('stop');
    const edit = { name, ...(terminal.oneIn(4) && this.#drawEdit()) };
    return this.#commands.change(edit, { consents: terminal.oneIn(2), keepsStrays });
  }

  async #createAgain(): Promise<void> {
    const [terminal, commands] = [this.#terminal, this.#commands];
    const stack = stacks.find((one) => one !== commands.file.stack);
    await terminal.pick<() => unknown>([
      () => commands.repeat(),
      () => commands.repeat(),
      () => this.#edit('stack deploy'),
      () => this.#rename(),
      () => commands.isRemoved && commands.change({ stack }, { consents: true }),
    ])();
  }

  #crash(): void {
    const container = this.#terminal.pick(this.#terminal.world.tokens.running);
    if (container === undefined) return;
    this.#terminal.world.trace(`operator: sees ${container.name} crash`);
    container.host.executor.exit(container.task.id, 1);
  }
}
