/**
 * After the faults, the operator reads the problems of the services, and does what they and the
 * answers to those commands say. That must get every service running, on the newest data that can
 * be had. Removing a node cannot be undone, so that also needs the word of one of them.
 */

import { sleep } from '../../../src/lib/clock.ts';
import { isJobSpec } from '../../../src/model/job.ts';
import type { Service } from '../../../src/model/objects.ts';
import type { Problem } from '../../../src/model/problem.ts';
import { serviceProblems } from '../../../src/problems/services.ts';
import { isKept } from '../../../src/tasks/task.ts';
import { findDefect, hasFiles, isOutOfReach, listCopies, listOwners } from '../../../src/volumes/claims.ts';
import { mountsOf } from '../files.ts';
import type { BackupCommands } from './backups.ts';
import type { HostCommands } from './hosts.ts';
import type { ServiceCommands } from './services.ts';
import type { Terminal } from './terminal.ts';

/** The problems with which a service does not run as it should. */
const blocking = [
  'volume-unavailable',
  'volume-moving',
  'volume-held',
  'update-paused',
  'rollback-paused',
  'migration-failed',
  'given-up',
  'restarting',
  'crash-loop',
];
/** A failed move is tried again after a minute. */
const patienceMs = 70_000;
/** What cannot be undone waits until the nodes are back, and their reports are in. */
const calmMs = 4_000;
const listedMs = 15_000;

/** False: it does not apply here. */
type Remedy = (words: readonly string[], service: Service) => Promise<unknown> | false;

export interface Commands {
  readonly services: ServiceCommands;
  readonly hosts: HostCommands;
  readonly backups: BackupCommands;
}

export class Remedies {
  readonly #terminal: Terminal;
  readonly #commands: Commands;
  readonly #rolledBack = new Set<string>();
  /** What keeps the data comes first. The patterns ignore case, which `reworded.test.ts` changes. */
  readonly #remedies: readonly (readonly [RegExp, Remedy])[] = [
    [/"(\S+)", whose folder is missing .* mount its disk/i, ([volume = '']) => this.mountDisk(volume)],
    [/tscluster node rm/i, () => this.#commands.hosts.listsDeadHost && this.#commands.hosts.removeDeadHost()],
    [/node (\S+), which has .* delete worker\/volumes\/(\S+)\/mark\.json/i, (words) => this.#useOldCopy(words)],
    [/node (\w+)(?:: it)? has other files in a volume "(\S+)"/i, (words, service) => this.#removeCopy(words, service)],
    [/tscluster volume rm --node (\S+) ([\w-]+)/i, (words, service) => this.#removeCopy(words, service)],
    [
      /node (\S+), which .* \(but its volume "(\S+)" is on .*"tscluster volume move"/i,
      (words, service) => this.#move(words, service),
    ],
    [
      /takes no tasks: use "tscluster node update --availability active (\w+)"/i,
      ([node = '']) => this.#commands.hosts.setAvailability(node, 'active'),
    ],
    // A run that was cut leaves the record of a backup, which the repository then does not have.
    [
      /tscluster volume restore (\w[\w-]*)(?![^]*(?:no backup has|does not have) a volume)/i,
      ([volume = ''], service) => this.#restore(volume, service),
    ],
    [/(\S+) is waiting for its volume "(\S+)", which no node has/i, (words, service) => this.#rejoin(words, service)],
    // Jobs do not go along with each other.
    [
      /(\S+) is waiting for node \S+, which has its volume "(\S+)" \(it is down\)/i,
      (words, service) => isJobSpec(service.spec) && this.#rejoin(words, service),
    ],
    [/tscluster task move --without-data ([\w.-]+)/i, ([slot = ''], service) => this.#startEmpty(slot, service)],
    [/tscluster service start ([\w-]+)/i, ([name = '']) => this.#start(name)],
    [/tscluster service scale ([\w-]+)=(\d+)/i, ([name = '', count]) => this.#scale(name, Number(count))],
    [/tscluster service rollback/i, (_, service) => this.#rollBack(service)],
    // The logs tell the operator that the release is broken.
    [/tscluster service (?:logs|explain) (\S+)/i, ([name = '']) => this.#commands.services.mend(name)],
  ];
  /** By service: the answer to its last remedy, if that has failed. */
  readonly #answers = new Map<string, string>();

  constructor(terminal: Terminal, commands: Commands) {
    this.#terminal = terminal;
    this.#commands = commands;
  }

  /**
   * Until no problem shows. `wish`: a command that takes back one of the operator's own reasons for
   * a task to wait. `isWell`: while this is false, a problem may be still to come.
   */
  async follow(wish: () => Promise<unknown> | undefined, isWell = () => true): Promise<void> {
    const firstSeen = new Map<string, number>();
    let quietSince = this.#now;
    while (this.#now - quietSince < (isWell() ? 2_000 : patienceMs)) {
      await sleep(this.#terminal.world.clock, 500);
      const command = wish();
      const problems = this.#problems();
      if (command !== undefined || !this.#isSettled) {
        await command;
        firstSeen.clear();
      } else if (problems.length > 0) await this.#mendOne(problems, firstSeen);
      else continue;
      quietSince = this.#now;
    }
  }

  async #mendOne(problems: readonly (readonly [Service, string])[], firstSeen: Map<string, number>): Promise<void> {
    for (const [, said] of problems) if (!firstSeen.has(said)) firstSeen.set(said, this.#now);
    const ageOf = (said: string) => this.#now - (firstSeen.get(said) ?? 0);
    const [, stuck] = problems.find(([, said]) => ageOf(said) > patienceMs) ?? [];
    if (stuck !== undefined) this.#giveUp(stuck);
    // A remedy that is refused must not keep the others from their turn.
    for (const [, said] of problems.filter(([, one]) => ageOf(one) >= calmMs)) {
      const [service] = this.#problems().find(([, one]) => one === said) ?? [];
      if (service !== undefined) await this.#followOne(service, said);
    }
  }

  get #now(): number {
    return this.#terminal.world.clock.monotonic();
  }

  /** The leader knows which hosts are there. */
  get #isSettled(): boolean {
    const { view, world } = this.#terminal;
    const workers = [...(view?.list('node') ?? [])].filter(({ id }) => id.startsWith('a'));
    const stateOf = (id: string) => (world.agents.some(({ name }) => name === id) ? 'ready' : 'down');
    return view !== undefined && world.calm && workers.every(({ id, status }) => status.state === stateOf(id));
  }

  #problems(): readonly (readonly [Service, string])[] {
    const { view, world } = this.#terminal;
    if (view === undefined) return [];
    const problemsOf = serviceProblems(view, world.clock.now());
    const printed = ({ text, remedy }: Problem) => [text, ...remedy.map(({ run }) => run)].join('\n');
    // A job that starts empty leaves its service behind, but goes along with it.
    const services = [...view.list('service')].sort((one, other) => +isJobSpec(one.spec) - +isJobSpec(other.spec));
    return services.flatMap((service) =>
      problemsOf(service)
        .filter(({ code, text }) => blocking.includes(code) || (code === 'node-lost' && /node rm/i.test(text)))
        // The age of a backup changes while the problem stays.
        .map((problem) => [service, printed(problem).replace(/ from [\w ]+ ago/i, '')] as const),
    );
  }

  async #followOne(service: Service, said: string): Promise<void> {
    const text = `${said}\n${this.#answers.get(service.id) ?? ''}`;
    this.#answers.delete(service.id);
    for (const [pattern, remedy] of this.#remedies) {
      const match = pattern.exec(text);
      const command = match !== null && remedy(match.slice(1), service);
      if (command === false) continue;
      this.#terminal.world.trace(`operator: follows "${match?.[0]}" of: ${said}`);
      await command;
      await sleep(this.#terminal.world.clock, 2_000); // until the nodes have reported
      return;
    }
  }

  #giveUp(said: string): void {
    const text = [said, ...new Set(this.#answers.values())].join('; ');
    this.#terminal.world.violate({ invariant: 'strands', text });
  }

  /** A node notices the folder only when it lists its volumes again. */
  mountDisk(volume: string): Promise<void> | false {
    const mounted = this.#commands.hosts.mountDisk(volume);
    return mounted && mounted.then(() => sleep(this.#terminal.world.clock, listedMs));
  }

  async #restore(volume: string, { id }: Service): Promise<void> {
    const { world } = this.#terminal;
    const newest = this.#commands.backups.newestOf(volume);
    const holder = world.files.isGivenUp(volume) ? undefined : world.files.holdersOf(volume)[0];
    const job = await this.#commands.backups.work({ kind: 'restore', of: { volume } });
    this.#answers.set(id, job?.Failures.join('\n') ?? '');
    if (!job?.Lines.some((line) => line.toLowerCase().startsWith(`restored ${volume} `))) return;
    if (holder !== undefined) this.#loses(`a restore of "${volume}", although ${holder.name} has its last write`);
    if (newest !== undefined && world.restores.lastText(volume) !== newest.text)
      this.#loses(`"${volume}" gets ${world.restores.lastText(volume)}, and a backup has ${newest.text}`);
  }

  /** The operator has started a sharer empty. A second empty start would give the name two folders. */
  #rejoin([slot = '', volume = '']: readonly string[], service: Service): Promise<unknown> | false {
    const { files } = this.#terminal.world;
    const node = files.hasOneHistory(volume) || files.isGivenUp(volume) ? undefined : files.holdersOf(volume)[0]?.name;
    if (node === undefined) return false;
    const request = { task: slot, node, withoutData: false };
    return this.#startEmpty(slot, service, node) || this.#terminal.call(`${slot} to ${node}`, 'task.move', request);
  }

  /** The operator gives up only what no disk has. */
  #startEmpty(slot: string, { id, spec }: Service, node?: string): Promise<unknown> | false {
    const { files } = this.#terminal.world;
    const task = { spec: spec.TaskTemplate, slot: Number(slot.split('.')[1]), serviceLabels: spec.Labels };
    const volumes = mountsOf(task).map(({ volume }) => volume);
    const lost = volumes.filter((volume) =>
      files.isGivenUp(volume) ? !this.#awaitsMove(volume) : !files.hostsWith(volume)?.length,
    );
    if (lost.length === 0 || lost.some((volume) => this.#isBegunAnew(volume, spec.Name))) return false;
    if (isJobSpec(spec) && lost.some((volume) => this.#hasWaitingWriter(volume))) return false;
    for (const volume of lost) {
      if (this.#commands.backups.newestOf(volume)) this.#loses(`an empty start, although "${volume}" has a backup`);
      files.giveUp(volume, { text: '' });
    }
    const request = { task: slot, withoutData: true, ...(node !== undefined && { node }) };
    return this.#terminal
      .attempt(`start ${slot} empty`, (backend) => backend.call('task.move', request))
      .then(({ said }) => this.#answers.set(id, said));
  }

  /** The job goes along with such a service, whose wait may still be behind a failed migration. */
  #hasWaitingWriter(volume: string): boolean {
    const { view, services } = this.#terminal;
    return services
      .filter(({ spec }) => !isJobSpec(spec))
      .flatMap(({ id }) => [...(view?.tasksOfService(id) ?? [])])
      .filter((task) => task.nodeId === '' && isKept(task))
      .some((task) => mountsOf(task).some((mount) => mount.volume === volume && mount.writes));
  }

  /** Another service has got other files already. An empty start would give the name two folders. */
  #isBegunAnew(volume: string, name: string): boolean {
    const { view, world } = this.#terminal;
    if (view === undefined || !world.files.isGivenUp(volume)) return false;
    return listCopies(view, volume)
      .filter((copy) => !isOutOfReach(view, copy))
      .some((copy) => listOwners(view, copy).some(({ spec }) => spec.Name !== name));
  }

  /** A drained node has its files. An empty start would give the name a second folder. */
  #awaitsMove(volume: string): boolean {
    const { view } = this.#terminal;
    if (view === undefined) return false;
    const isUp = (id: string) => this.#terminal.world.agents.some(({ name }) => name === id);
    const folders = listCopies(view, volume);
    if (folders.some(({ claim, node }) => claim !== undefined && !isUp(node.id))) return false;
    return folders
      .filter((folder) => hasFiles(view, folder) && findDefect(view, folder) === undefined)
      .some(({ node }) => node.spec.Availability === 'drain' && isUp(node.id));
  }

  /**
   * Only where the cluster cannot know that the copy has the last write: it was recovered, and the
   * move's target is gone. Any other mark that stays is a fault.
   */
  #useOldCopy([node = '', name = '']: readonly string[]): Promise<unknown> | false {
    const { view, world } = this.#terminal;
    const host = world.files.hostsWith(name)?.find((one) => one.name === node);
    if (host === undefined || view === undefined) return false;
    const copies = listCopies(view, name);
    const moveId = copies.find((copy) => copy.node.id === node)?.reported?.mark?.moveId;
    // The recovered store may be older than the move.
    const hasTarget = copies.some((copy) => copy.node.id !== node && copy.reported?.mark?.moveId === moveId);
    if (hasTarget || view.get('node', view.get('move', moveId ?? '')?.to ?? '') !== undefined) return false;
    return Number.isFinite(world.msSinceRecovery) && host.volumes.disk.moves.mark(name, undefined);
  }

  /** The operator looks into the copy first, and keeps the one with the last write. */
  #removeCopy([node = '', name = '']: readonly string[], { id }: Service): Promise<unknown> | false {
    const { files, agents } = this.#terminal.world;
    const host = agents.find((one) => one.name === node);
    if (host === undefined || (files.holdersOf(name).includes(host) && files.holdersOf(name).length === 1))
      return false;
    const moveId = this.#terminal.view?.get('node', node)?.volumes?.find((one) => one.name === name)?.mark?.moveId;
    const request = { name, node, force: false, ...(moveId !== undefined && { moveId }) };
    return this.#terminal
      .attempt(`delete ${name} on ${node}`, (backend) => backend.call('volume.remove', request))
      .then(({ said }) => this.#answers.set(id, said));
  }

  #move([node = '', name = '']: readonly string[], { id }: Service): Promise<unknown> {
    return this.#terminal
      .attempt(`move ${name} to ${node}`, (backend) => backend.call('volume.move', { name, node, dryRun: false }))
      .then(({ said }) => this.#answers.set(id, said));
  }

  #start(name: string): Promise<void> | false {
    const service = this.#terminal.view?.serviceByName(name);
    return service?.stopped === true && this.#commands.services.act('start', service);
  }

  #scale(name: string, replicas: number): Promise<void> | false {
    const service = this.#terminal.view?.serviceByName(name);
    return service !== undefined && this.#commands.services.scale(service, replicas);
  }

  /** Once, because the release before may be broken too. */
  #rollBack(service: Service): Promise<unknown> | false {
    if (this.#rolledBack.has(service.id)) return false;
    this.#rolledBack.add(service.id);
    return this.#commands.services.rollBack(service);
  }

  #loses(text: string): void {
    this.#terminal.world.violate({ invariant: 'loses', text });
  }
}
