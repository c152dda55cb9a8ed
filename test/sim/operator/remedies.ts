/**
 * After the faults, the operator reads the problems of the services, and does what they and the
 * answers to those commands say. That must get every service running, on the newest data that can
 * be had. Removing a node cannot be undone, so that also needs the word of one of them.
 *
 * The operator knows which hosts have died and which disks are not mounted, but sees no files
 * unless told to compare them. `Outcomes` judges each remedy that was followed.
 */

import { sleep } from '../../../src/lib/clock.ts';
import { defined } from '../../../src/lib/defined.ts';
import type { ControlRequest } from '../../../src/model/messages/control.ts';
import type { Service } from '../../../src/model/objects.ts';
import type { Problem } from '../../../src/model/problem.ts';
import { TaskState } from '../../../src/model/task-state.ts';
import { serviceProblems } from '../../../src/problems/services.ts';
import { isWanted } from '../../../src/tasks/task.ts';
import { findUnsafeOrder } from '../advice-order.ts';
import { mountsOfSlot } from '../files.ts';
import type { BackupCommands } from './backups.ts';
import type { HostCommands } from './hosts.ts';
import { Outcomes } from './outcomes.ts';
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
  'dependency-failed',
  'update-refused',
  'given-up',
  'restarting',
  'crash-loop',
];
/** A failed move is tried again after a minute. */
const patienceMs = 70_000;
/** What cannot be undone waits until the nodes are back, and their reports are in. */
const calmMs = 4_000;
const listedMs = 15_000;
/** A crash loop is still shown for twice its longest gap, although the tasks run again. */
const steadyMs = 30_000;

interface Complaint {
  readonly service: Service;
  readonly code: string;
  readonly said: string;
}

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
  readonly #outcomes: Outcomes;
  readonly #rolledBack = new Set<string>();
  readonly #repeated = new Set<string>();
  /** The advice has doubted that their first run was completed, and the restore has said no. */
  readonly #unsaved = new Set<string>();
  /** The patterns ignore case, which `reworded.test.ts` changes. */
  readonly #remedies: readonly (readonly [RegExp, Remedy])[] = [
    [/"(\S+)", whose folder is missing .* mount its disk/i, ([volume = '']) => this.mountDisk(volume)],
    [/if host (\w+) still exists[^;]*tscluster join-token/i, ([name = '']) => this.#commands.hosts.rejoin(name)],
    [/tscluster node rm/i, () => this.#commands.hosts.listsDeadHost && this.#commands.hosts.removeDeadHost()],
    [/old copy on node (\S+), [^;]*delete worker\/volumes\/(\S+)\/mark\.json/i, (words) => this.#useOldCopy(words)],
    [/tscluster volume rm --node (\S+) ([\w-]+)/i, (words, service) => this.#removeCopy(words, service)],
    [/tscluster service update --constraint-rm [^;]* (\S+?)(?:;|$)/im, ([name = '']) => this.#unconstrain(name)],
    [
      /tscluster node update --availability active (\w+)/i,
      ([node = '']) => this.#commands.hosts.setAvailability(node, 'active'),
    ],
    [/tscluster volume move ([\w-]+) (\w+)/i, (words, service) => this.#move(words, service)],
    [
      /tscluster task move --node (\S+) (\w[\w.-]*)/i,
      ([node = '', task = ''], service) => this.#moveTask({ task, node, withoutData: false }, service),
    ],
    [
      /tscluster volume restore (\w[\w-]*)( --partial)?/i,
      ([volume = '', flag], service) => !this.#unsaved.has(volume) && this.#restore(volume, service, Boolean(flag)),
    ],
    [
      /tscluster task move (?:--node (\S+) )?--without-data (?:--node (\S+) )?([\w.-]+)/i,
      ([before, node = before, task = ''], service) =>
        this.#moveTask({ task, withoutData: true, ...defined({ node }) }, service),
    ],
    [/tscluster service start ([\w-]+)/i, ([name = '']) => this.#start(name)],
    [/tscluster service scale ([\w-]+)=(\d+)/i, ([name = '', count]) => this.#scale(name, Number(count))],
    [/mend that, and (?:deploy|update \S+) again/i, (_, service) => this.#repeat(service)],
    [/tscluster service rollback/i, (_, service) => this.#rollBack(service)],
    // The logs tell the operator that the release is broken.
    [/tscluster service (?:logs|explain) (\S+)/i, ([name = '']) => this.#commands.services.mend(name)],
  ];
  /** By service: the answer to its last remedy, if that has failed. */
  readonly #answers = new Map<string, string>();
  /** By the text of a problem: what has become of its last remedy. */
  readonly #results = new Map<string, 'refused' | 'no effect'>();

  constructor(terminal: Terminal, commands: Commands) {
    this.#terminal = terminal;
    this.#commands = commands;
    this.#outcomes = new Outcomes(terminal.world, commands.backups);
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

  async #mendOne(problems: readonly Complaint[], firstSeen: Map<string, number>): Promise<void> {
    for (const { said } of problems) if (!firstSeen.has(said)) firstSeen.set(said, this.#now);
    const ageOf = ({ said }: Complaint) => this.#now - (firstSeen.get(said) ?? 0);
    const stuck = problems.filter((one) => ageOf(one) > patienceMs);
    if (stuck.length > 0) {
      firstSeen.clear();
      return this.#giveUp(stuck);
    }
    // A remedy that is refused must not keep the others from their turn.
    for (const { said } of problems.filter((one) => ageOf(one) >= calmMs)) {
      const complaint = this.#problems().find((one) => one.said === said);
      if (complaint !== undefined) await this.#followOne(complaint);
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

  #problems(): readonly Complaint[] {
    const { view, world } = this.#terminal;
    if (view === undefined) return [];
    const problemsOf = serviceProblems(view, world.clock.now());
    const printed = ({ text, remedy }: Problem) => [text, ...remedy.map(({ run }) => run)].join('\n');
    return [...view.list('service')].flatMap((service) =>
      problemsOf(service)
        .map((problem) => this.#checkOrder(problem))
        .filter(({ code, text }) => blocking.includes(code) || (code === 'node-lost' && /node rm/i.test(text)))
        .filter(({ code }) => code !== 'crash-loop' || !this.#runsSteadily(service))
        // The age of a backup changes while the problem stays.
        .map((problem) => ({ service, code: problem.code, said: printed(problem).replace(/ from [\w ]+ ago/gi, '') })),
    );
  }

  #checkOrder(problem: Problem): Problem {
    const fault = findUnsafeOrder(problem);
    if (fault !== undefined) this.#terminal.world.fail(fault);
    return problem;
  }

  #runsSteadily({ id }: Service): boolean {
    const { view, world } = this.#terminal;
    return [...view.tasksOfService(id)]
      .filter(isWanted)
      .every(
        ({ status, runningSince }) => status.state === TaskState.running && runningSince + steadyMs < world.clock.now(),
      );
  }

  async #followOne({ service, code, said }: Complaint): Promise<void> {
    const advice = /compare them first/i.test(said) ? await this.#compareCopies(said) : said;
    const text = `${advice}\n${this.#answers.get(service.id) ?? ''}`;
    this.#answers.delete(service.id);
    const offers = this.#remedies.flatMap(([pattern, remedy]) =>
      [...text.matchAll(new RegExp(pattern, `${pattern.flags}g`))].map((match) => ({
        match,
        remedy,
        place: match.index < advice.length ? match.index : -1,
      })),
    );
    // Advice on a volume is followed in its printed order, after what a refusal asks for.
    if (code === 'volume-unavailable') offers.sort((one, other) => one.place - other.place);
    for (const { match, remedy } of offers) {
      const command = remedy(match.slice(1), service);
      if (command === false) continue;
      this.#terminal.world.trace(`operator: follows "${match[0]}" of: ${said}`);
      await command;
      this.#results.set(said, this.#answers.get(service.id) ? 'refused' : 'no effect');
      await sleep(this.#terminal.world.clock, 2_000); // until the nodes have reported
      return;
    }
  }

  /** Looks at the files, as this advice asks. Returns it without the ways to an earlier copy. */
  async #compareCopies(said: string): Promise<string> {
    const ways: string[] = [];
    for (const way of said.split(';')) {
      const [, node] = /copy on node (\w+)/i.exec(way) ?? [];
      const [, volume = ''] = /volumes\/(\S+)\/mark/i.exec(way) ?? /volume "(\S+)"/i.exec(said) ?? [];
      if ((await this.#outcomes.findLaterCopy(volume, node)) === undefined) ways.push(way);
    }
    return ways.join(';');
  }

  /**
   * Fails the run, unless it only counts poor advice on volumes after a recovery. Then those
   * services are removed, which gives no data up, so that all other checks go on.
   */
  async #giveUp(stuck: readonly Complaint[]): Promise<void> {
    const { world } = this.#terminal;
    const describe = (said: string) => [said, ...new Set(this.#answers.values())].join('; ');
    const advised = stuck.filter(({ code }) => code === 'volume-unavailable');
    if (world.onPoorAdvice === undefined || !Number.isFinite(world.msSinceRecovery) || advised.length === 0)
      return world.violate({ invariant: 'strands', text: describe(stuck[0].said) });
    for (const { service, said } of advised) {
      world.onPoorAdvice({ family: this.#results.get(said) ?? 'no command', text: describe(said) });
      await this.#commands.services.remove(service);
    }
  }

  /** A node notices the folder only when it lists its volumes again. */
  mountDisk(volume: string): Promise<void> | false {
    const mounted = this.#commands.hosts.mountDisk(volume);
    return mounted && mounted.then(() => sleep(this.#terminal.world.clock, listedMs));
  }

  async #restore(volume: string, { id }: Service, partial: boolean): Promise<void> {
    const judge = this.#outcomes.beginRestore(volume);
    const isInDoubt = this.#terminal.view?.get('backup', volume)?.folders.some(({ last }) => last === undefined);
    const job = await this.#commands.backups.work({ kind: 'restore', of: { volume }, partial });
    this.#answers.set(id, job?.Failures.join('\n') ?? '');
    if (isInDoubt && job?.Failures.some((line) => /(no backup of this cluster has|does not have) a volume/i.test(line)))
      this.#unsaved.add(volume);
    if (job?.Lines.some((line) => line.toLowerCase().startsWith(`restored ${volume} `))) judge();
  }

  /** The advice for one service may name a slot of another. */
  async #moveTask(request: ControlRequest<'task.move'>, advised: Service): Promise<void> {
    const terminal = this.#terminal;
    const [name = '', slot] = request.task.split('.');
    const mounts = mountsOfSlot(terminal.view?.serviceByName(name) ?? advised, Number(slot));
    const volumes = mounts.map(({ volume }) => volume);
    const { folders } = terminal.world;
    // To follow advice gives up only the files that no host has any more.
    if (request.withoutData && folders.isLost(name)) folders.giveUp(name);
    await terminal.about([...volumes, ...(volumes.length === 0 ? [advised.id] : [])], async () => {
      const judge = this.#outcomes.beginTaskMove(volumes, request);
      const { outcome, said } = await terminal.attempt(`move ${request.task}`, (backend) =>
        backend.call('task.move', request),
      );
      this.#answers.set(advised.id, said);
      judge(outcome);
      return outcome;
    });
  }

  async #useOldCopy([node = '', name = '']: readonly string[]): Promise<void> {
    const host = this.#terminal.world.agents.find((one) => one.name === node);
    if (host === undefined) return;
    await this.#outcomes.judgeOldCopy(name, host);
    // Unlike the end of a move, deleting the file swaps in nothing that has arrived.
    await host.volumes.disk.moves.mark(name, { state: 'old', moveId: 'deleted' });
    await host.volumes.disk.moves.mark(name, undefined);
  }

  /** `Files` objects if that copy alone has the last write. */
  #removeCopy([node = '', name = '']: readonly string[], { id }: Service): Promise<unknown> {
    const moveId = this.#terminal.view?.get('node', node)?.volumes?.find((one) => one.name === name)?.mark?.moveId;
    const request = { name, node, force: false, ...(moveId !== undefined && { moveId }) };
    return this.#terminal
      .attempt(`delete ${name} on ${node}`, (backend) => backend.call('volume.remove', request))
      .then(({ said }) => this.#answers.set(id, said));
  }

  #move([name = '', node = '']: readonly string[], { id }: Service): Promise<unknown> {
    return this.#terminal
      .attempt(`move ${name} to ${node}`, (backend) => backend.call('volume.move', { name, node, dryRun: false }))
      .then(({ said }) => this.#answers.set(id, said));
  }

  #unconstrain(name: string): Promise<void> | false {
    const service = this.#terminal.view?.serviceByName(name);
    return service !== undefined && this.#commands.services.unconstrain(service);
  }

  #start(name: string): Promise<void> | false {
    const service = this.#terminal.view?.serviceByName(name);
    return service?.stopped === true && this.#commands.services.act('start', service);
  }

  #scale(name: string, replicas: number): Promise<void> | false {
    const service = this.#terminal.view?.serviceByName(name);
    return service !== undefined && this.#commands.services.scale(service, replicas);
  }

  /** Once, because the write may be dropped again for another reason. */
  #repeat(service: Service): Promise<unknown> | false {
    if (this.#repeated.has(service.id)) return false;
    this.#repeated.add(service.id);
    return this.#commands.services.repeatDropped(service);
  }

  /** Once, because the release before may be broken too. To drop a write does not count. */
  #rollBack(service: Service): Promise<unknown> | false {
    if (service.next?.spec !== undefined) return this.#commands.services.rollBack(service);
    if (this.#rolledBack.has(service.id)) return false;
    this.#rolledBack.add(service.id);
    return this.#commands.services.rollBack(service);
  }
}
