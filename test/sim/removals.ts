/**
 * Removes volumes with the real command line, while nodes fall silent and leaders change. The judge
 * knows only the user's stack files, the exit codes, and the volumes on the hosts' disks.
 */
import { between, type Random, seededRandom } from '../../src/lib/random.ts';
import { replyLimitMs } from '../../src/model/messages/node-request.ts';
import type { AgentHost } from './agent-host.ts';
import { ownJudgeLabel } from './files.ts';
import type { Answer } from './operator/terminal.ts';
import { World, type WorldOptions } from './world.ts';

/** The second name begins like the services of the first stack. */
const stacks = ['shop', 'shop_eu'];
const commandLimitMs = 900_000;
const settleLimitMs = 120_000;

interface Volume {
  readonly name: string;
  /** Absent: an import has made it, and a stack only mounts it. */
  readonly stack?: string;
  readonly hasKeepLabel: boolean;
}

interface Removal {
  readonly line: string;
  readonly takes: (volume: Volume) => boolean;
}

export function makeRemovalWorld(seed: number, options: WorldOptions = {}): World {
  return new World(seed, { ...options, isDataOnly: true, size: { managers: 3, agents: 3 } });
}

export class Removals {
  readonly #world: World;
  readonly #random: Random;
  readonly #volumes: Volume[] = [];
  #openFaults = 0;

  constructor(world: World, seed: number) {
    this.#world = world;
    // Like the real client, it waits longer for the leader than the leader does for a node.
    world.commandLine.patienceMs = 3 * replyLimitMs;
    this.#random = seededRandom(seed * 8 + 5);
  }

  async play(): Promise<void> {
    const world = this.#world;
    const [first, ...others] = world.managers;
    world.run(first.start());
    await world.until(() => (world.leader()?.process.store.view.cluster() ? undefined : 'no cluster'), settleLimitMs);
    for (const manager of others) world.run(manager.start());
    for (const host of world.agents) host.start();
    await this.#settle();
    for (const stack of stacks.toReversed()) await this.#deploy(stack);
    await this.#removeAmongFaults(await this.#prepareRemoval());
  }

  async #removeAmongFaults(removal: Removal): Promise<void> {
    const silent = this.#oneIn(5) ? undefined : this.#pick(this.#world.agents);
    const hasElection = silent === undefined || this.#oneIn(2);
    const spared = await this.#listCopies((volume) => !removal.takes(volume));
    const hasWork = (await this.#listCopies(removal.takes)).length > 0;
    const startsInMs = this.#pick([0, 500, 3_000, 25_000]);
    if (silent !== undefined) this.#silence(silent, startsInMs);
    if (hasElection) this.#depose(startsInMs);
    await this.#world.pass(startsInMs);
    const answer = await this.#run(removal.line);
    await this.#judge(removal, answer, spared);
    const isToBlame = silent !== undefined && answer.said.includes(silent.name);
    // A removed stack that has only mounted the volumes of others is not found.
    if (answer.outcome !== 'done' && !hasElection && !isToBlame && (hasWork || !answer.said.includes('Nothing found')))
      this.#world.fail(`"${removal.line}" fails without naming the silent node: ${answer.said}`, 'unexplained');
    await this.#settle();
    await this.#judge(removal, answer, spared);
    if (answer.outcome === 'done') return;
    // The first try may have done all the work, and then the second finds nothing.
    const repeated = await this.#run(removal.line);
    await this.#judge(removal, { ...repeated, outcome: 'done' }, spared);
  }

  /** Deploys one or two services, each on one host or on all, and each with a volume. */
  async #deploy(stack: string): Promise<void> {
    const file = { services: {}, volumes: {} };
    for (const key of ['a', 'b'].slice(0, between(this.#random, 1, 2))) {
      const host = this.#pick(this.#world.agents);
      const [isImported, hasKeepLabel] = [this.#oneIn(5), this.#oneIn(2)];
      const name = this.#oneIn(3) ? `files-${this.#volumes.length}` : `${stack}_${key}`;
      if (isImported) host.volumes.disk.import(name, '');
      this.#volumes.push(isImported ? { name, hasKeepLabel: false } : { name, stack, hasKeepLabel });
      const isGlobal = !isImported && this.#oneIn(4);
      const deploy = isGlobal ? { mode: 'global' } : { placement: { constraints: [`node.hostname==${host.name}`] } };
      file.services[key] = {
        image: 'app',
        volumes: [`${key}:/data`],
        deploy: { ...deploy, labels: { [ownJudgeLabel]: '1' } },
      };
      file.volumes[key] = isImported ? { name, external: true } : { name, labels: hasKeepLabel ? { keep: '1' } : {} };
    }
    await this.#runOk(`stack deploy -d --resolve-image never -c - ${stack}`, JSON.stringify(file));
  }

  async #prepareRemoval(): Promise<Removal> {
    const [stack] = stacks;
    const stackRemoval = { line: `stack rm --volumes ${stack}`, takes: (volume: Volume) => volume.stack === stack };
    // A node then falls silent before it has reported the new volumes.
    const isHasty = this.#oneIn(6);
    await this.#world.pass(isHasty ? between(this.#random, 0, 2_000) : 6_000);
    if (isHasty || this.#oneIn(4)) return stackRemoval;
    await this.#runOk(`stack rm --detach=false ${stacks.join(' ')}`);
    await this.#world.pass(3_000);
    const [name] = this.#pick(await this.#listCopies(() => true)).split(' ');
    const prune = 'volume prune -f --all --filter';
    return this.#pick<Removal>([
      stackRemoval,
      { line: `${prune} label!=keep`, takes: (volume) => !volume.hasKeepLabel },
      { line: `${prune} label!=com.docker.stack.namespace`, takes: (volume) => volume.stack === undefined },
      { line: `${prune} label=keep`, takes: (volume) => volume.hasKeepLabel },
      { line: `volume rm ${name}`, takes: (volume) => volume.name === name },
    ]);
  }

  /** The host falls silent before the command or just after its start, and may be back during it. */
  #silence(host: AgentHost, commandInMs: number): void {
    const { network } = this.#world;
    const [kind, begin, end] = this.#pick([
      ['is cut off', () => network.cut(host.name), () => network.heal(host.name)],
      ['stands still', () => host.clock?.freeze(), () => host.clock?.thaw()],
      ['loses its daemon', () => host.crash(), () => host.start()],
      ['loses power', () => host.powerOff(), () => host.start()],
    ]);
    const endMs = commandInMs + 1_000 + between(this.#random, 0, this.#pick([12_000, 12_000, 60_000]));
    this.#schedule(this.#pick([0, between(this.#random, 0, commandInMs + 1_000)]), endMs, () => {
      this.#world.trace(`fault: ${host.name} ${kind}`);
      begin();
      return end;
    });
  }

  #depose(commandInMs: number): void {
    const world = this.#world;
    const atMs = Math.max(0, commandInMs + between(this.#random, -3_000, 1_000));
    this.#schedule(atMs, atMs + between(this.#random, 3_000, 15_000), () => {
      const host = world.leader() ?? world.managers[0];
      const [kind, begin, end] = this.#pick([
        ['is cut off', () => world.network.cut(host.name), () => world.network.heal(host.name)],
        ['stands still', () => host.clock?.freeze(), () => host.clock?.thaw()],
        ['is killed', () => host.kill(), () => world.run(host.start())],
      ]);
      world.trace(`fault: the leader ${host.name} ${kind}`);
      begin();
      return end;
    });
  }

  /** `begin` returns what ends the fault. */
  #schedule(beginMs: number, endMs: number, begin: () => () => void): void {
    const { clock } = this.#world;
    this.#openFaults += 1;
    clock.timer(beginMs, () => {
      const end = begin();
      clock.timer(endMs - beginMs, () => (end(), (this.#openFaults -= 1)));
    });
  }

  async #judge({ line, takes }: Removal, { outcome }: Answer, spared: readonly string[]): Promise<void> {
    const [present, left] = [await this.#listCopies(() => true), await this.#listCopies(takes)];
    const lost = spared.filter((copy) => !present.includes(copy));
    if (lost.length > 0) this.#world.fail(`"${line}" has deleted ${lost.join(', ')}`, 'spared volume deleted');
    if (outcome === 'done' && left.length > 0) this.#world.fail(`"${line}" has left ${left.join(', ')}`, 'volume left');
    await this.#world.pass(1); // a failure ends the run at the next step
  }

  /** Lists the volumes on the hosts' disks, as in `data on a1`. */
  async #listCopies(counts: (volume: Volume) => boolean): Promise<readonly string[]> {
    const copies: string[] = [];
    for (const { name } of this.#volumes.filter(counts))
      for (const host of this.#world.agents)
        if (await host.volumes.disk.has(name)) copies.push(`${name} on ${host.name}`);
    return copies;
  }

  async #settle(): Promise<void> {
    const world = this.#world;
    const isWhole = () => world.leader()?.process.raft.status().conf.voters.length === world.managers.length;
    await world.until(() => (this.#openFaults === 0 && world.calm && isWhole() ? undefined : 'faults'), settleLimitMs);
    await world.pass(3_000);
  }

  /** Waits for a leader that runs, since the command is typed on its host. */
  async #run(line: string, stdin?: string): Promise<Answer> {
    const world = this.#world;
    await world.until(() => (world.leader()?.clock.frozen === false ? undefined : 'nobody leads'), settleLimitMs);
    let answer: Answer | undefined;
    world.run(world.commandLine.run(line, stdin).then((given) => void (answer = given)));
    await world.until(() => (answer ? undefined : `"${line}" hangs`), commandLimitMs);
    return answer;
  }

  async #runOk(line: string, stdin?: string): Promise<void> {
    const { outcome, said } = await this.#run(line, stdin);
    if (outcome !== 'done') this.#world.fail(`"${line}" fails in a calm cluster: ${said}`, 'refused');
  }

  #pick<T>(items: readonly T[]): T {
    return items[between(this.#random, 0, items.length - 1)];
  }

  #oneIn(cases: number): boolean {
    return between(this.#random, 1, cases) === 1;
  }
}
