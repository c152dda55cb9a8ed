/**
 * What the files of each volume should be. Containers write all the time, and each write replaces
 * the folder's text by a new one. The model knows the users' commands, the tasks and these texts,
 * and nothing of how the product finds a volume. It checks that
 *
 * - a container sees the last write to its volume, unless a command gave that data up;
 * - some disk has the last write, unless a command or a fault deleted it;
 * - no container starts beside a departing writer;
 * - only a host that hears no manager runs or starts a container on data that was given up.
 */

import { defined } from '../../src/lib/defined.ts';
import type { AssignedTask } from '../../src/model/messages/assignment.ts';
import type { Service } from '../../src/model/objects.ts';
import { isOneOff } from '../../src/model/services/one-off.ts';
import { isTerminal } from '../../src/model/task-state.ts';
import type { ChangeEvent } from '../../src/model/view.ts';
import { mountKeptVolumes } from '../../src/model/volumes/kept.ts';
import { isWanted } from '../../src/tasks/task.ts';
import type { AgentHost } from './agent-host.ts';
import { writesTokens } from './operator/data/applications.ts';
import type { World } from './world.ts';

const never = Number.POSITIVE_INFINITY;
/** How long a decision takes to reach a host in a session, over a slow link. */
const newsMs = 1_000;
/** The news is stored first, maybe on a slow disk, and a start may be under way by then. */
const startMs = 1_200;
/** A stop waits up to ten seconds for routes, then for the drain delay and the container. */
const stopMs = 15_000;
/** How long a host waits for a manager after its boot, before it counts as cut off. */
const bootWaitMs = 10_000;
/** A command that has had no effect after this long will have none. */
const consentMs = 20_000;

/** The label of a service whose volumes another judge watches. */
export const ownJudgeLabel = 'has-own-judge';
/** Where the operator's services have an anonymous volume. */
export const anonymousFolder = '/kept';
export const databaseFolder = '/var/lib/postgresql/data';

/**
 * What a command puts in place of a volume's data. Without `text`: no files, or those with which
 * some history has ended. That excludes a torn copy, and one that later writes have outdated.
 */
export interface Substitute {
  readonly text?: string;
  readonly host?: string;
  /** That host need not have any files. */
  readonly mayBeEmpty?: boolean;
  /** Where the files are now. Unlike `host`, they may move before their first use. */
  readonly lastHost?: string;
}

/** Writes that follow each other. A command that gives data up begins a new history. */
interface History {
  text: string | undefined;
  readonly host: string | undefined;
  /** What that host had at the command. A move may take it elsewhere before its first use. */
  readonly hostText?: string;
  /** Where it was last written or unpacked. */
  lastHost: string | undefined;
  readonly beganAt: number;
  /** It has files. Until then it is only a permission. */
  isReal: boolean;
  realSince: number;
  /** Its files were deleted with cause. */
  isDeleted: boolean;
  /** A task that had its node before this may still use it: that node may not have heard. */
  endedAt: number;
}

/**
 * A command that gives data up. While its outcome is unknown, both the old and the new data count.
 * It expires if the cluster goes on with the old data.
 */
export interface Consent {
  refused(): void;
  /** The new files are there, and the old ones no longer count. */
  replaced(): void;
}

interface Use {
  readonly task: AssignedTask;
  readonly host: AgentHost;
  readonly volume: string;
  readonly writes: boolean;
  readonly isDatabase: boolean;
  /** When a command that ends the task was acknowledged. */
  dismissedAt: number;
}

/**
 * The volumes that a task of this slot has to wait for. A volume that the cluster has a record of,
 * such as a kept one, reaches its node with an empty list of options.
 */
export function mountsOf({ spec, slot, serviceLabels }: Pick<AssignedTask, 'spec' | 'slot' | 'serviceLabels'>) {
  if ('tscluster.failover-delay' in serviceLabels || ownJudgeLabel in serviceLabels || writesTokens(serviceLabels))
    return [];
  return (spec.ContainerSpec.Mounts ?? [])
    .filter(
      ({ Type, Source, VolumeOptions }) =>
        Type === 'volume' && Source && Object.keys(VolumeOptions?.DriverConfig?.Options ?? {}).length === 0,
    )
    .map(({ Source = '', Target, ReadOnly }) => ({
      volume: Source.replace('{{.Task.Slot}}', String(slot)),
      writes: ReadOnly !== true,
      isDatabase: Target === databaseFolder,
    }));
}

/** Finds the volume that the host has made for this very task. */
function findAnonymousVolume(task: AssignedTask, { volumes }: AgentHost): string | undefined {
  const mount = task.spec.ContainerSpec.Mounts?.find(({ Target }) => Target === anonymousFolder);
  return mount && !mount.Source && !isOneOff(task.serviceLabels)
    ? volumes.disk.findAt(task, anonymousFolder)
    : undefined;
}

/** The volumes of a slot of the service, with those that its user sees as kept. */
export function mountsOfSlot(service: Service, slot: number) {
  const { TaskTemplate, Labels } = service.spec;
  return mountsOf({ spec: mountKeptVolumes(service, slot, TaskTemplate), slot, serviceLabels: Labels });
}

export class Files {
  readonly #world: World;
  /** By volume, oldest first. */
  readonly #histories = new Map<string, History[]>();
  readonly #uses = new Set<Use>();
  /** The anonymous volumes whose first write the cluster may not know of. They may go with their task. */
  readonly #unknown = new Set<string>();
  readonly #createdAt = new Map<string, number>();
  readonly #assignedAt = new Map<string, number>();
  readonly #startsFirst = new Set<string>();
  /** The history of each write, in their order. */
  readonly #writes: History[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  get volumes(): readonly string[] {
    return [...this.#histories.keys()].filter((volume) => !this.#unknown.has(volume));
  }

  /** From now on, the anonymous volume has to last like a named one. */
  expectKept(volume: string): void {
    this.#unknown.delete(volume);
  }

  /** The hosts that have the last write. Undefined: nothing was written. */
  hostsWith(volume: string): readonly AgentHost[] | undefined {
    const last = this.#of(volume).findLast(({ isReal }) => isReal);
    // An old copy may be equal, but only a user may put it in the real one's place.
    if (last?.isDeleted === true) return [];
    return last && this.#world.agents.filter(({ volumes }) => volumes.disk.contents.get(volume) === last.text);
  }

  /** Of those, the ones on which no move has marked the folder as a copy. */
  holdersOf(volume: string): readonly AgentHost[] {
    const view = this.#world.leader()?.process?.store.view;
    const markOn = ({ name }: AgentHost) => view?.get('node', name)?.volumes?.find((one) => one.name === volume)?.mark;
    return (this.hostsWith(volume) ?? []).filter((host) => markOn(host) === undefined);
  }

  /** A command allows other files in place of the last write. */
  isGivenUp(volume: string): boolean {
    const open = this.#of(volume).filter(({ endedAt }) => endedAt === never);
    return open.length > 1 || open[0]?.isReal !== true;
  }

  /** A command allows a start without any files. A restore or an import does not. */
  mayStartEmpty(volume: string): boolean {
    return this.#of(volume).some(({ endedAt, isReal, text = '' }) => endedAt === never && !isReal && text === '');
  }

  /** No command has ever allowed other files under this name. */
  hasOneHistory(volume: string): boolean {
    return this.#of(volume).length === 1;
  }

  /** Whether a container that starts now may find this. */
  isLatest(volume: string, found: string): boolean {
    return this.#of(volume).some(({ endedAt, text = found }) => endedAt === never && text === found);
  }

  /** Whether both texts are writes to the volume's present data, and `one` came after `other`. */
  isLater(volume: string, one: string, other: string): boolean {
    const last = this.#of(volume).findLast(({ isReal }) => isReal);
    const numbers = [one, other].map((text) => Number(/^write (\d+)/.exec(text)?.[1]));
    return numbers[0] > numbers[1] && numbers.every((number) => this.#writes[number - 1] === last);
  }

  /** The time of the first write to the present data. */
  existsSince(volume: string): number {
    return this.#of(volume).findLast(({ isReal }) => isReal)?.realSince ?? never;
  }

  /** Whether the task got its node before that time, and its host may not have heard since. */
  isUnheardSince(task: AssignedTask, host: AgentHost, time: number): boolean {
    return (this.#assignedAt.get(task.id) ?? never) < time && this.#world.contacts.getHeardMs(host.name) <= startMs;
  }

  /** Call before the command is sent. */
  giveUp(volume: string, substitute: Substitute): Consent {
    const chosen = this.#world.agents.find(({ name }) => name === substitute.host);
    const hostText = chosen && (chosen.volumes.disk.contents.get(volume) ?? (substitute.mayBeEmpty ? '' : undefined));
    const history = { ...this.#newHistory(substitute), ...defined({ hostText }) };
    this.#of(volume).push(history);
    return {
      refused: () => {
        // Of two equal commands, the model may have credited the one that then fails.
        const same = this.#of(volume).find(
          ({ isReal, text, host, endedAt }) =>
            history.isReal &&
            !isReal &&
            endedAt >= history.realSince &&
            text === substitute.text &&
            host === substitute.host,
        );
        (same ?? history).endedAt = -1;
      },
      replaced: () => this.#realize(volume, history),
    };
  }

  /** Call before this host loses the files, which allows no task to start without them. The result undoes it. */
  destroyed(volume: string, { volumes }: AgentHost): () => void {
    const found = volumes.disk.contents.get(volume);
    const history = this.#of(volume).findLast(({ text }) => text === found);
    if (history === undefined || found === undefined || history.isDeleted) return () => {};
    history.isDeleted = true;
    return () => void (history.isDeleted = history.isDeleted && volumes.disk.contents.get(volume) !== history.text);
  }

  /** A command has ended the present containers of the service. */
  dismiss(service: string): void {
    for (const use of this.#uses)
      if (use.task.serviceName === service) use.dismissedAt = Math.min(use.dismissedAt, this.#now);
  }

  /** A command may keep containers that were dismissed: those of one service, or all. */
  recall(service?: string): void {
    for (const use of this.#uses)
      if (service === undefined || use.task.serviceName === service) use.dismissedAt = never;
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    for (const { table, before, after } of events) {
      if (table !== 'task' || after === undefined) continue;
      if (after.handover === 'start-first') this.#startsFirst.add(after.id);
      if (before === undefined) this.#createdAt.set(after.id, this.#now);
      if (before?.nodeId === '' && after.nodeId !== '') this.#assignedAt.set(after.id, this.#now);
      // A restore may bring the task back, but not its right to old data.
      if (isTerminal(after.status.state) && ![...this.#uses].some(({ task }) => task.id === after.id))
        this.#assignedAt.delete(after.id);
    }
  }

  started(task: AssignedTask, host: AgentHost, ended: AbortSignal): void {
    const mounts = mountsOf(task);
    for (const { volume } of mounts) this.expectKept(volume);
    const own = findAnonymousVolume(task, host);
    if (own !== undefined && !this.#histories.has(own)) this.#unknown.add(own);
    for (const mount of own === undefined ? mounts : [{ volume: own, writes: true, isDatabase: false }]) {
      const use: Use = { ...mount, task, host, dismissedAt: never };
      this.#world.trace(`${nameOf(use)} starts on "${use.volume}": ${textOf(use) || 'nothing'}`);
      for (const other of this.#uses)
        if (this.#mustWaitFor(use, other))
          this.#world.fail(`${nameOf(use)} starts beside the departing writer ${nameOf(other)} of "${use.volume}"`);
      this.#uses.add(use);
      ended.addEventListener('abort', () => this.#uses.delete(use));
      const history = this.#access(use, this.#since(use));
      if (history !== undefined) this.#checkStart(use, history);
    }
  }

  /** After every step. */
  step(): void {
    for (const use of this.#uses) {
      const history = this.#access(use, this.#since(use));
      if (history === undefined) continue;
      if (this.#getInformedMs(use, history) > stopMs)
        this.#world.violate({ invariant: 'lingers', text: `${nameOf(use)} on "${use.volume}"` });
      this.#expireConsents(use, history);
    }
    for (const [volume, histories] of this.#histories) {
      const last = histories.findLast(({ endedAt }) => endedAt === never);
      if (
        last?.isReal === true &&
        !last.isDeleted &&
        !this.#unknown.has(volume) &&
        this.hostsWith(volume)?.length === 0
      )
        this.#world.fail(`no disk has the last write to "${volume}": ${last.text}`);
    }
  }

  /** Once the cluster has settled, no container is left on data that was given up. */
  final(): void {
    for (const use of this.#uses) this.#access(use, never);
  }

  get #now(): number {
    return this.#world.clock.monotonic();
  }

  #since({ task }: Use): number {
    return this.#assignedAt.get(task.id) ?? this.#now;
  }

  /** Returns for how long the host has been hearing that the history has ended. */
  #getInformedMs({ host }: Use, { endedAt }: History): number {
    return Math.min(this.#world.contacts.getHeardMs(host.name), this.#now - endedAt - newsMs);
  }

  #checkStart(use: Use, history: History): void {
    if (history.endedAt === never) return;
    const object = (why: string) =>
      this.#world.violate({ invariant: 'revives', text: `${nameOf(use)} on "${use.volume}", ${why}` });
    const waitedMs = this.#world.contacts.getWaitAfterBootMs(use.host.name) ?? never;
    if (waitedMs < bootWaitMs) object(`${waitedMs} ms after a boot`);
    if (this.#getInformedMs(use, history) > startMs) object('although its host hears the leader');
  }

  /** Ends the old consents to give this history up, if the leader still wants it written. */
  #expireConsents({ task, host, volume, writes }: Use, history: History): void {
    if (!writes || !history.isReal || history.endedAt !== never) return;
    const unused = this.#of(volume).filter(
      ({ isReal, endedAt, beganAt }) => !isReal && endedAt === never && beganAt + consentMs < this.#now,
    );
    if (unused.length === 0 || this.#world.contacts.getHeardMs(host.name) < newsMs) return;
    const stored = this.#world.leader()?.process?.store.view.get('task', task.id);
    if (stored === undefined || !isWanted(stored) || stored.leave !== undefined) return;
    this.#world.trace(`the consent to give "${volume}" up expires`);
    for (const consent of unused) consent.endedAt = -1;
  }

  /** Whether the consent allows the files that the container finds. */
  #permits({ text, host, hostText }: History, use: Use): boolean {
    const found = textOf(use);
    if (text !== undefined) return text === found;
    if (hostText === found) return true;
    if (host !== undefined && host !== use.host.name) return false;
    return found === '' ? hostText === undefined : this.#of(use.volume).some((one) => one.text === found);
  }

  #mustWaitFor(use: Use, other: Use): boolean {
    if (!other.writes || other.host !== use.host || other.volume !== use.volume) return false;
    // An older task shares the folder, and may have got its node just as the command came.
    if (other.task.serviceName !== use.task.serviceName || other.task.slot !== use.task.slot)
      return other.dismissedAt < (this.#createdAt.get(use.task.id) ?? this.#now);
    return use.isDatabase || ![use, other].some(({ task }) => this.#startsFirst.has(task.id));
  }

  /** Reads and writes the folder, and returns its history, unless that is in doubt. */
  #access(use: Use, since: number): History | undefined {
    const { volume, host } = use;
    const found = textOf(use);
    const open = this.#of(volume).filter(({ endedAt }) => endedAt >= since);
    const permitted = open.filter((one) => !one.isReal && this.#permits(one, use));
    // A restore may unpack the very text that another host still has.
    const equal = open.filter(({ isReal, text }) => isReal && text === found);
    const isHere = ({ lastHost }: History) => lastHost === host.name;
    const history =
      equal.findLast(isHere) ??
      equal.at(-1) ??
      permitted.findLast((one) => isHere(one) && one.beganAt <= since) ??
      permitted.findLast(({ beganAt }) => beganAt <= since) ??
      permitted[0];
    if (history === undefined) {
      const last = open.findLast(({ isReal }) => isReal)?.text;
      this.#world.fail(`${nameOf(use)} sees ${found || 'nothing'} in "${volume}" instead of ${last}`);
      return undefined;
    }
    // A user may return to files that were given up, while their container still runs.
    const isAllowedAgain =
      history.endedAt !== never && [...equal, ...permitted].some(({ endedAt }) => endedAt === never);
    const result = isAllowedAgain ? undefined : history;
    if (!use.writes || host.volumes.paused.has(volume)) return result;
    this.#realize(volume, history);
    history.text = `write ${this.#writes.push(history)} on ${host.name}`;
    history.lastHost = host.name;
    history.isDeleted = false;
    host.volumes.disk.contents.set(volume, history.text);
    return result;
  }

  #realize(volume: string, history: History): void {
    if (history.isReal) return;
    history.isReal = true;
    history.realSince = this.#now;
    const all = this.#of(volume);
    for (const older of all.slice(0, all.indexOf(history))) older.endedAt = Math.min(older.endedAt, this.#now);
  }

  #of(volume: string): History[] {
    const histories = this.#histories.get(volume) ?? [{ ...this.#newHistory({ text: '' }), beganAt: 0 }];
    this.#histories.set(volume, histories);
    return histories;
  }

  #newHistory({ text, host, lastHost }: Substitute): History {
    return {
      text,
      host,
      lastHost,
      beganAt: this.#now,
      isReal: false,
      realSince: never,
      isDeleted: false,
      endedAt: never,
    };
  }
}

function textOf({ host, volume }: Use): string {
  return host.volumes.disk.contents.get(volume) ?? '';
}

function nameOf({ task, host }: Use): string {
  return `${task.serviceName}.${task.slot} (${task.id.slice(0, 6)} on ${host.name})`;
}
