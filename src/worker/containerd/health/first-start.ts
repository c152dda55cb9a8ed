/**
 * Follows a database's start on a volume in which nothing has been written yet. It only reads the
 * database's files: what becomes of them is for their owner to decide.
 */

import { posix } from 'node:path';
import { defined } from '../../../lib/defined.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import { ownLabels, stackLabel } from '../../../model/services/labels.ts';
import type { Mount } from '../../../model/spec.ts';
import type { Listener } from '../../../model/task.ts';
import { identifyDatabase, isBitnami, isTemporaryServer, isWithin } from '../../../model/volumes/database-servers.ts';
import { databases, initScriptsFolder } from '../../../model/volumes/databases.ts';
import { describeAcceptance, describeInterruptedStart, type FirstStart } from '../../../model/volumes/first-start.ts';
import { type AnonymousVolume, isLocalVolume, isNamedVolume } from '../../../model/volumes/volume.ts';
import { readListeners } from '../../network/listeners.ts';
import type { ImageConfig } from '../../registry/manifest.ts';
import { resolveInRoot } from '../../storage/rootfs.ts';
import type { ExecutorContext } from '../context.ts';
import { Status } from '../gen/containerd/task.ts';
import type { OciMount } from '../spec/spec.ts';
import type { ContainerRecord, FirstStartPlan, FirstStartRecord } from '../task-state.ts';
import { processesOf } from '../usage.ts';
import { filesMax, type LastServer, listFiles, readLastServer } from './database-files.ts';

/**
 * How long a first start lasts without a health check. A server that does not listen on the network
 * shows no end then, so a later crash does not count as an interrupted start.
 */
const uncheckedStartMs = 600_000;
const lookEveryMs = 1_000;

type Context = Pick<ExecutorContext, 'clock' | 'host' | 'log' | 'runtime' | 'states' | 'volumes'>;

export interface PreparedDatabase {
  readonly task: AssignedTask;
  readonly image: ImageConfig;
  /** The spec's mounts with their templates expanded, and the image's volumes. */
  readonly wanted: readonly Mount[];
  readonly mounts: readonly OciMount[];
  readonly anonymous?: readonly AnonymousVolume[];
  withImage<T>(work: (root: string) => Promise<T>): Promise<T>;
}

/**
 * Plans to follow the task's first start. Returns undefined if the task is no database's server, or
 * if its volume already has files. A PostgreSQL gets a plan until its files show a final server,
 * because its predecessor's first start may yet be interrupted.
 */
export async function planFirstStart(
  { clock, states, volumes }: Context,
  prepared: PreparedDatabase,
): Promise<FirstStartPlan | undefined> {
  const { task, image, wanted, mounts, withImage } = prepared;
  const { ContainerSpec: container } = task.spec;
  const server = identifyDatabase({ ...container, Mounts: wanted }, task.serviceLabels, image);
  const mount = server?.database.initializesOnce && server.mount;
  const bound = mount && mounts.find((one) => isAt(one, mount.Target));
  if (server === undefined || mount === undefined || bound === undefined) return undefined;
  // An earlier plan is kept: after a boot, the volume has the files of this task's own start, and
  // the record of that start continues.
  const earlier = (await states.container(task.id))?.firstStart;
  if (earlier !== undefined) return earlier;
  const below = posix.relative(mount.Target, server.folder);
  const resumes = isBitnami(container.Image, image);
  const pgData = server.database === databases.postgres && !resumes && !below.startsWith('..') ? below : undefined;
  if (pgData !== undefined && (await readLastServer(clock, posix.join(bound.source, pgData))) === 'final')
    return undefined;
  const files = await listFiles(clock, bound.source);
  if (files.length >= filesMax && pgData === undefined) return undefined;
  const imageFiles = await withImage(async (root) => listFiles(clock, await resolveInRoot(root, mount.Target)));
  const hasFiles = files.length >= filesMax || files.some((file) => !imageFiles.includes(file));
  if (hasFiles && pgData === undefined) return undefined;
  const name = isNamedVolume(mount)
    ? mount.Source
    : prepared.anonymous?.find(({ target }) => isAt(bound, target))?.name;
  const [facts] = name !== undefined && !mount.VolumeOptions?.Subpath ? await volumes.list(false, name) : [];
  return {
    folder: bound.source,
    imageFiles,
    isAnonymous: !mount.Source,
    ...(!mount.Source && ownLabels.sticky.read(task.serviceLabels) && { mayBeKept: true }),
    isCertain: true,
    service: task.serviceName,
    isInStack: task.serviceLabels[stackLabel] !== undefined,
    // The managers refuse a status with a text of more than 1,024 characters.
    target: bound.destination.slice(0, 1024),
    ...defined({ pgData, volume: facts !== undefined && isLocalVolume(facts) ? facts.name : undefined }),
    ...(hasFiles && { hasFiles }),
    ...(resumes && { resumes }),
    ...((await hasInitScripts(clock, prepared)) && { hasScripts: true }),
  };
}

async function hasInitScripts(clock: Context['clock'], { mounts, withImage }: PreparedDatabase): Promise<boolean> {
  for (const { type, source, destination } of mounts)
    if (type === 'bind' && isWithin(destination, initScriptsFolder) && (await listFiles(clock, source)).length > 0)
      return true;
  if (mounts.some((one) => isAt(one, initScriptsFolder))) return false;
  return withImage(async (root) => (await listFiles(clock, await resolveInRoot(root, initScriptsFolder))).length > 0);
}

function isAt({ destination }: OciMount, path: string): boolean {
  return isWithin(destination, path) && isWithin(path, destination);
}

/** What the host sees of a running container. Under gVisor it sees nothing. */
export interface ContainerView {
  listCommands(): readonly string[];
  listListeners(): Promise<readonly Listener[]>;
}

export function viewContainer(record: ContainerRecord | undefined, pid: number): ContainerView {
  return {
    listCommands: () => (record === undefined ? [] : processesOf(record.cgroupsPath).map(({ command }) => command)),
    listListeners: () => readListeners(pid),
  };
}

/** The first start of one container. Its state is on disk, so it outlasts the daemon. */
export class FirstStartWatch {
  readonly #context: Context;
  readonly #taskId: string;
  readonly #plan: FirstStartPlan;
  readonly #isChecked: boolean;
  readonly #ended = new AbortController();
  /** Undefined: the container has not started yet. */
  #record: FirstStartRecord | undefined;
  #view: ContainerView | undefined;
  #saving: Promise<void> = Promise.resolve();

  constructor(context: Context, taskId: string, plan: FirstStartPlan, isChecked: boolean) {
    this.#context = context;
    this.#taskId = taskId;
    this.#plan = plan;
    this.#isChecked = isChecked;
  }

  /** Whether the database may be running its init scripts. */
  get isOpen(): boolean {
    return this.describe()?.state === 'open';
  }

  /** Whether the server of the init scripts runs, which passes many health checks. */
  get runsTemporaryServer(): boolean {
    return this.isOpen && this.#view?.listCommands().some(isTemporaryServer) === true;
  }

  describe(): FirstStart | undefined {
    const { target, volume, hasScripts, isCertain, hasFiles } = this.#plan;
    const state = this.#record?.state ?? (hasFiles ? 'forestalled' : 'open');
    if (state === 'forestalled') return undefined;
    const ofInterruption = { optionsFile: this.#optionsFile, isRepeated: this.#record?.isRepeated };
    return { state, target, ...defined({ volume, hasScripts, isCertain, ...(state === 'cut' && ofInterruption) }) };
  }

  get #optionsFile(): string | undefined {
    const { target, pgData } = this.#plan;
    // The managers refuse a status with a text of more than 1,024 characters.
    return pgData === undefined ? undefined : posix.join(target, pgData, 'postmaster.opts').slice(0, 1024);
  }

  /** Reads how far an earlier daemon or container of the task has come. */
  async load(): Promise<void> {
    this.#record = await this.#context.states.firstStart(this.#taskId);
  }

  /**
   * Looks at the volume again just before the container starts. The task's predecessor may have
   * written to it since, or the task's own container before its host went off. Errors:
   * `failed_precondition` if a PostgreSQL would serve a half-made database.
   */
  async begin(): Promise<void> {
    if ((await this.#readLastServer()) === 'interrupted') {
      // Without a record of its own start, the task has only found what an earlier one has left.
      const isRepeated = this.#record === undefined || this.#record.isRepeated === true;
      await this.#write({ state: 'cut', at: this.#context.clock.now(), ...(isRepeated && { isRepeated }) });
      throw this.#refuse();
    }
    if (this.#record?.state === 'over') return this.#recordEnd(false);
    if (!this.isOpen) return;
    if (!(await this.#hasNewFiles())) return this.#save('open');
    if (this.#record === undefined) return this.#save('forestalled');
    await this.#recordEnd(this.#isChecked);
    if (this.isOpen) await this.#save('over');
  }

  /**
   * Records which server the container runs, until its first start has ended or `stopped` aborts.
   */
  async follow(view: ContainerView, stopped: AbortSignal): Promise<void> {
    this.#view = view;
    const signal = AbortSignal.any([stopped, this.#ended.signal]);
    const look = async (): Promise<boolean> => {
      const isServing = (await view.listListeners()).some(({ address }) => !/^127\.|^::1$/.test(address));
      const record = this.#record;
      if (signal.aborted || record?.state !== 'open') return true;
      // A server that shuts down has stopped listening, and on the host's network others listen.
      const isFinal = isServing || record.server === 'final';
      const server: FirstStartRecord['server'] = this.runsTemporaryServer ? 'temporary' : isFinal ? 'final' : undefined;
      if (server !== record.server) await this.#write({ state: 'open', at: record.at, ...defined({ server }) });
      return server !== 'temporary' && !this.#isEarly(record);
    };
    if (!this.isOpen) return;
    const poll = { limitMs: Number.POSITIVE_INFINITY, everyMs: lookEveryMs, signal };
    await pollUntil(this.#context.clock, poll, look).catch((error: unknown) => {
      if (!signal.aborted) this.#warn(error);
    });
  }

  async notePassedCheck(): Promise<void> {
    if (this.isOpen) await this.#save('over');
  }

  /**
   * Notes whether the container's end has interrupted the first start. Call it while the volume is
   * still mounted. `wasStopped`: the container got our stop signal.
   */
  async noteExit(exitCode: number, wasStopped: boolean): Promise<void> {
    this.#ended.abort();
    if (this.#record === undefined) return;
    await this.#recordEnd(wasStopped ? this.#isChecked : exitCode !== 0 && this.#isEarly(this.#record));
  }

  /**
   * Judges a container that has ended. `isBroken`: the way in which it ended suggests an
   * interrupted start, which counts only if neither its files nor its processes have shown more.
   */
  async #recordEnd(isBroken: boolean): Promise<void> {
    const record = this.#record;
    const { isAnonymous, mayBeKept, resumes } = this.#plan;
    // An anonymous volume is kept only once its task has run, which a health check delays.
    const beginsAnew = isAnonymous && (mayBeKept !== true || (this.#isChecked && record?.state === 'open'));
    if ((record?.state !== 'open' && record?.state !== 'over') || beginsAnew || resumes) return;
    const server = (await this.#readLastServer()) ?? record.server;
    if (server === 'final') return this.#save('over');
    if (server !== undefined) return this.#save('cut');
    if (record.state === 'open' && isBroken && (await this.#hasNewFiles()) && !(await this.#hasOtherWriter(record.at)))
      await this.#save('cut');
  }

  #isEarly({ at }: FirstStartRecord): boolean {
    return this.#isChecked || this.#context.clock.now() - at < uncheckedStartMs;
  }

  async #readLastServer(): Promise<LastServer | undefined> {
    const { folder, pgData } = this.#plan;
    return pgData === undefined ? undefined : readLastServer(this.#context.clock, posix.join(folder, pgData));
  }

  async #hasNewFiles(): Promise<boolean> {
    const { folder, imageFiles } = this.#plan;
    return (await listFiles(this.#context.clock, folder)).some((file) => !imageFiles.includes(file));
  }

  /** Whether another task of this node has run since then, and could write to the folder. */
  async #hasOtherWriter(since: number): Promise<boolean> {
    const { states, runtime } = this.#context;
    for (const id of await states.list()) {
      const { writable = [] } = (id !== this.#taskId && (await states.container(id))) || {};
      if (!writable.some((path) => isWithin(path, this.#plan.folder))) continue;
      const exit = await states.exit(id);
      // A successor is created while its predecessor runs, but does not start.
      if (exit === undefined ? (await runtime.process(id))?.status === Status.RUNNING : exit.at > since) return true;
    }
    return false;
  }

  #refuse(): ClusterError {
    const { service = '', isInStack = false } = this.#plan;
    const firstStart = { ...this.#plan, ...defined({ optionsFile: this.#optionsFile }) };
    const start = { service, isInStack, node: this.#context.host.hostname, firstStart };
    const { summary, way, commands } = describeInterruptedStart(start);
    const keep = describeAcceptance(start).commands;
    return new ClusterError(
      'failed_precondition',
      `PostgreSQL is not started, because ${summary}; ${way}: ${commands.join('; ')}. To start it on those files all the same, run: ${keep.join('; ')}`,
    );
  }

  #save(state: FirstStartRecord['state']): Promise<void> {
    return this.#write({ state, at: this.#context.clock.now() });
  }

  /**
   * Stores the record after the earlier ones, and only logs an error: a full disk must neither keep
   * the container from starting nor hide its exit.
   */
  #write(record: FirstStartRecord): Promise<void> {
    this.#record = record;
    const save = () => this.#context.states.saveFirstStart(this.#taskId, record);
    this.#saving = this.#saving.then(save).catch((error: unknown) => this.#warn(error));
    return this.#saving;
  }

  #warn(error: unknown): void {
    this.#context.log.warn("recording a database's first start", { task: this.#taskId, error: messageOf(error) });
  }
}
