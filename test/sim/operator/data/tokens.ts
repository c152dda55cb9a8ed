/**
 * Runs the applications' programs, which append tokens to their files, and judges by what the
 * containers read. It knows the operator's files, and which of them the cluster has stored, but
 * nothing of what the product records or prints. It checks that
 *
 * - the only replica's next task finds the last token, unless `excuses.ts` has a reason;
 * - no task finds a token of another stack;
 * - in an anonymous volume, an image's files are those of the task's image.
 */
import type { AssignedTask } from '../../../../src/model/messages/assignment.ts';
import type { Service } from '../../../../src/model/objects.ts';
import type { ServiceSpec, TaskSpec } from '../../../../src/model/spec.ts';
import { TaskState } from '../../../../src/model/task-state.ts';
import type { ChangeEvent } from '../../../../src/model/view.ts';
import type { AgentHost } from '../../agent-host.ts';
import type { World } from '../../world.ts';
import { type Release, writesTokens } from './applications.ts';
import { Container, type Place } from './container.ts';
import { type Change, type Debt, findExcuse, followsImage, isHiddenByImage } from './excuses.ts';
import { numberVariable, type StackFile, stackLabel, stickyLabel } from './requests.ts';

const never = Number.POSITIVE_INFINITY;
/** A node looks within two seconds, and its report may meet a slow link and a slow disk. */
const reportMs = 6_000;
const writeEveryMs = 4_000;

/** Equal for two specs that differ only in their size. */
const formatSpec = ({ Name, Labels, TaskTemplate }: ServiceSpec) => JSON.stringify([Name, Labels, TaskTemplate]);

/** What has happened to one stack. */
class Story {
  readonly changes: Change[] = [];
  /** By the number of the application's file. */
  readonly debts = new Map<number, Debt>();
  /** The containers that were the only replica, in the order of their starts. */
  heirs: Container[] = [];
  /** The file that the cluster has, or had last. */
  file: StackFile | undefined;
  /** The last number of replicas above zero. */
  size = 1;
  /** When each spec was first stored. */
  readonly firstStoredAt = new Map<string, number>();
  /** When the operator has named an anonymous volume with `--leave-volume`. */
  readonly consentTimes: number[] = [];
  /** A rollback has asked for the volume that these containers had replaced by such a consent. */
  readonly displaced = new Set<Container>();
  /** Until then the service has had several replicas, or `x-sticky: false`. */
  disposableUntil = -never;
}

export class Tokens {
  /** The operator has sent a rollback that may still take effect. */
  expectsRollback = false;
  /** How often a container has found a token of an earlier one. */
  handovers = 0;
  /** A new image's filled `VOLUME` has hidden a token, which is a known limit. */
  hasHiddenFiles = false;
  /** The time of the last first write to a place. */
  lastFirstWriteAt = -never;
  readonly #world: World;
  /** By the number of the release. */
  readonly #sent = new Map<number, { readonly file: StackFile; readonly leaves: Set<string>; at: number }>();
  readonly #stories = new Map<string, Story>();
  readonly #running = new Set<Container>();
  readonly #written = new Set<string>();
  readonly #restored = new Set<string>();
  /** The names of their volumes begin with that of a stack, or with a task's id. */
  readonly #prefixes = new Set<string>();
  /** The latest start of a container that has lasted, and the latest consent, by release. */
  readonly #lastingSince = new Map<Release, number>();
  readonly #consentedAt = new Map<Release, number>();
  #count = 0;

  constructor(world: World) {
    this.#world = world;
  }

  get running(): readonly Container[] {
    return [...this.#running];
  }

  /** Returns the file that the stack has or had last, and its last number of replicas above zero. */
  getState(stack: string): Pick<Story, 'file' | 'size'> {
    return this.#getStory(stack);
  }

  /** Whether a container has run on the file and its consents, for long enough that the cluster counts on it. */
  hasRun({ release }: StackFile): boolean {
    return this.#lastingSince.get(release) >= (this.#consentedAt.get(release) ?? 0);
  }

  /** Call before a command is sent. `leaves` are the volumes and paths that it names. */
  sending(file: StackFile, leaves: readonly string[]): void {
    const sent = this.#sent.getOrInsert(file.number, { file, leaves: new Set(), at: 0 });
    sent.at = this.#now;
    this.#prefixes.add(`${file.stack}_`);
    for (const name of leaves) sent.leaves.add(name);
    if (leaves.some((name) => /^\w{25}-\d+$/.test(name))) this.#getStory(file.stack).consentTimes.push(this.#now);
    if (leaves.length > 0) this.#consentedAt.set(file.release, this.#now);
  }

  /** The operator deletes the stack's volumes. */
  deleting(stack: string): void {
    const story = this.#getStory(stack);
    story.heirs = [];
    for (const [at, { place }] of story.debts) if (place.kind !== 'bind') story.debts.delete(at);
  }

  /** Whether the volume is one of these stacks', with a name or without. */
  hasVolume(volume: string): boolean {
    return this.#prefixes.values().some((prefix) => volume.startsWith(prefix));
  }

  /** Whether a copy of the volume has its last tokens. */
  isLatest(volume: string, text: string): boolean {
    const debts = [...this.#stories.values()].flatMap((story) => [...story.debts.values()]);
    return debts.every((debt) => debt.place.source !== volume || text.includes(debt.token) || this.#findMishap(debt));
  }

  /** The operator's restore has put a backup in the volume's place. */
  restored(volume: string): void {
    this.#restored.add(volume);
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    for (const { table, before, after } of events)
      if (table === 'service' && after !== undefined && writesTokens(after.spec.Labels)) this.#noteSpec(after, before);
  }

  started(task: AssignedTask, host: AgentHost, ended: AbortSignal): void {
    if (!writesTokens(task.serviceLabels)) return;
    const { release } = this.#getSent(task.spec).file;
    const container = new Container(this.#world, task, host, release);
    const found = container.places.map(
      (place) => `${place.source || 'scratch'}/${place.path}=${container.read(place).split(' ').at(-2) ?? ''}`,
    );
    this.#world.trace(`${container.name} starts ${release.image} on ${found.join(' and ')}`);
    this.#prefixes.add(`${task.id}-`);
    if (container.refusesToStart) return void this.#world.clock.timer(200, () => host.executor.exit(task.id, 1));
    this.#checkStrangers(container);
    this.#running.add(container);
    this.#adopt(container);
    const writeLater = () =>
      this.#world.clock.timer(writeEveryMs, () => !ended.aborted && (this.#write(container), writeLater()));
    if (release.writes === 'at the start') this.#write(container);
    if (release.writes === 'at the start' || release.writes === 'later') writeLater();
    ended.addEventListener('abort', () => {
      if (release.writes !== 'never') this.#write(container);
      this.#running.delete(container);
    });
  }

  /** After every step. */
  step(): void {
    for (const container of this.#running) {
      this.#adopt(container);
      const { release, startedAt } = container;
      if (this.#now - startedAt > reportMs) this.#lastingSince.set(release, startedAt);
    }
    for (const { debts } of this.#stories.values())
      for (const debt of debts.values()) {
        if (debt.knownAt !== never || this.#now - debt.since < reportMs) continue;
        const isHeard = this.#world.contacts.getHeardMs(debt.holder.host.name) >= reportMs;
        if (this.#wasHeard(debt.holder) || (isHeard && this.#isOnlyReplica(debt.holder))) debt.knownAt = this.#now;
      }
  }

  get #now(): number {
    return this.#world.clock.monotonic();
  }

  #getStory(stack: string): Story {
    return this.#stories.getOrInsertComputed(stack, () => new Story());
  }

  #getSent({ ContainerSpec: { Env = [] } }: TaskSpec) {
    return this.#sent.get(Number(Env.find((one) => one.startsWith(`${numberVariable}=`))?.split('=')[1]));
  }

  #noteSpec({ id: serviceId, spec }: Service, before: Service | undefined): void {
    const { file, leaves, at: sentAt } = this.#getSent(spec.TaskTemplate);
    const story = this.#getStory(file.stack);
    const left = before && this.#getSent(before.spec.TaskTemplate).file;
    if (left !== file) {
      const mayReturn = this.expectsRollback || left?.release.onFailure === 'rollback';
      const isReturn = mayReturn && story.changes.some(({ release }) => release === file.release);
      const kind = before === undefined ? 'creation' : isReturn ? 'rollback' : 'update';
      story.changes.push({ serviceId, release: file.release, leaves, sentAt, kind });
    } else if (file.release !== story.file.release) return; // a renamed service that is yet to be removed
    if (before !== undefined && before.spec !== spec) this.#noteUndoneConsent(story, spec);
    story.firstStoredAt.getOrInsert(formatSpec(spec), this.#now);
    const replicas = spec.Mode.Replicated.Replicas;
    story.file = { ...file, replicas, isSticky: spec.Labels[stickyLabel] !== 'false' };
    story.size = replicas || (before === undefined ? 1 : story.size);
    if (story.file.isSticky && story.size === 1) {
      story.disposableUntil = Math.min(story.disposableUntil, this.#now);
      return;
    }
    story.disposableUntil = never;
    story.debts.clear();
    story.heirs = [];
  }

  /** A rollback to a spec from before a consent asks for another mount, though no line of it shows that. */
  #noteUndoneConsent({ firstStoredAt, consentTimes, heirs, displaced }: Story, spec: ServiceSpec): void {
    const storedAt = this.expectsRollback ? firstStoredAt.get(formatSpec(spec)) : undefined;
    const undoneAt = consentTimes.find((at) => at > (storedAt ?? never)) ?? never;
    for (const heir of heirs) if (heir.startedAt >= undoneAt) displaced.add(heir);
  }

  #checkStrangers(container: Container): void {
    const { name, task, release, places, codePlaces } = container;
    const stack = task.serviceLabels[stackLabel];
    const tokens = places.flatMap((place) => container.read(place).split(' ').filter(Boolean));
    const foreign = tokens.find((token) => !token.startsWith(`${stack}#`));
    if (foreign !== undefined)
      this.#world.violate({ invariant: 'forgets', text: `${name} of ${stack} has ${foreign}` });
    for (const place of codePlaces.filter(({ kind }) => kind === 'anonymous')) {
      const code = container.read(place) || release.image;
      if (code !== release.image)
        this.#world.violate({ invariant: 'freezes', text: `${name} runs ${release.image} on the files of ${code}` });
    }
  }

  #isOnlyReplica({ task }: Container): boolean {
    const tasks = this.#world.leader()?.process?.store.view.tasksOfService(task.serviceId) ?? [];
    const wanted = [...tasks].filter(({ desired }) => desired <= TaskState.running);
    return wanted.some(({ id }) => id === task.id) && wanted.every(({ slot }) => slot === task.slot);
  }

  /** Whether the container's host has heard the leader ever since its start. */
  #wasHeard({ host, startedAt }: Container): boolean {
    return this.#world.contacts.getHeardMs(host.name) >= this.#now - startedAt;
  }

  /** Once the container is the only replica, it has to have the tokens, and its own count. */
  #adopt(container: Container): void {
    const story = this.#getStory(container.task.serviceLabels[stackLabel]);
    // The command that ends a declaration may also replace the containers for which it held.
    const isDisposable = container.startedAt < story.disposableUntil && this.#now < story.disposableUntil + reportMs;
    if (isDisposable || story.heirs.includes(container)) return;
    if (story.heirs.at(-1)?.startedAt > container.startedAt || !this.#isOnlyReplica(container)) return;
    story.heirs.push(container);
    for (const [at, debt] of story.debts) {
      const place = container.places[at];
      const isFound = this.#checkDebt(story, debt, container, place);
      if (isFound) this.handovers += 1;
      if (isFound && !place.isReadOnly && !followsImage(container, place))
        story.debts.set(at, { ...debt, holder: container, place });
      else story.debts.delete(at);
    }
  }

  #write(container: Container): void {
    const stack = container.task.serviceLabels[stackLabel];
    const story = this.#getStory(stack);
    const token = `${stack}#${++this.#count} `;
    for (const [at, place] of container.places.entries()) {
      if (!container.append(place, token)) continue;
      const key = `${container.host.name} ${place.source}/${place.path}`;
      if (!this.#written.has(key)) this.lastFirstWriteAt = this.#now;
      this.#written.add(key);
      if (!story.heirs.includes(container) || followsImage(container, place)) continue;
      const earlier = story.debts.get(at);
      // The leader asks the nodes about a named volume, so it needs no report.
      const { since = this.#now, knownAt = place.kind === 'named' ? since : never } =
        earlier?.place.source === place.source && earlier.place.path === place.path ? earlier : {};
      const debt = { token, holder: container, place, isFilled: container.isFilled(place), since, knownAt };
      const heir = story.heirs.at(-1);
      if (heir === container) story.debts.set(at, debt);
      else this.#checkDebt(story, debt, heir, heir.places[at]);
    }
  }

  /** Returns whether the container finds the token. */
  #checkDebt({ changes, displaced }: Story, debt: Debt, container: Container, place: Place): boolean {
    const { token, holder } = debt;
    const found = container.read(place);
    if (found.includes(token)) return true;
    const isOf = ({ task, release }: Container, one: Change) =>
      one.serviceId === task.serviceId && one.release === release;
    const end = changes.findLastIndex((one) => isOf(container, one));
    const own = changes.findLastIndex((one, at) => isOf(holder, one) && at <= end);
    const isCovered = container.covers(place, debt.place);
    const hasReturned = place.kind === 'anonymous' && changes.some(({ leaves }) => leaves.has(place.source));
    const isOlder = container.isFilled(place) && !place.source.startsWith(`${container.task.id}-`);
    const isBackOnFilled =
      isOlder && changes[end]?.kind === 'rollback' && holder.release.image !== container.release.image;
    const miss = {
      place,
      successor: container.locate(debt.place.target),
      changes: changes.slice(own + 1, end + 1),
      isUnwritten: isCovered || hasReturned,
      isDisplaced: debt.place.kind === 'anonymous' && (displaced.has(holder) || isBackOnFilled),
    };
    const excuse = this.#findMishap(debt) ?? findExcuse(debt, miss);
    const text = `${container.name} lacks ${token}of ${holder.name} in ${debt.place.source}`;
    if (excuse === undefined && isCovered && isHiddenByImage(debt, container.release, place)) {
      this.hasHiddenFiles = true;
      this.#world.trace(`${text}: its new image has files in a VOLUME there`);
    } else if (excuse === undefined) this.#world.violate({ invariant: isCovered ? 'covers' : 'forgets', text });
    else this.#world.trace(`${text}: ${excuse}`);
    return false;
  }

  #findMishap({ holder, place, knownAt }: Debt): string | undefined {
    if (Number.isFinite(this.#world.msSinceRecovery)) return 'the operator has taken the cluster back';
    if (this.#restored.has(place.source)) return 'the operator has restored its volume';
    return knownAt === never && !this.#wasHeard(holder) ? 'no manager could hear of the first write' : undefined;
  }
}
