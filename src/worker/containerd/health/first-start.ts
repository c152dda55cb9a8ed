/** Follows a database's start on a volume in which nothing has been written yet. */

import { defined } from '../../../lib/defined.ts';
import { messageOf } from '../../../lib/errors.ts';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import type { Mount } from '../../../model/spec.ts';
import { identifyDatabase, isWithin } from '../../../model/volumes/database-servers.ts';
import { initScriptsFolder } from '../../../model/volumes/databases.ts';
import type { FirstStart } from '../../../model/volumes/first-start.ts';
import { isLocalVolume, isNamedVolume } from '../../../model/volumes/volume.ts';
import type { ImageConfig } from '../../registry/manifest.ts';
import { resolveInRoot } from '../../storage/rootfs.ts';
import { runUnqueued } from '../../system/run.ts';
import type { ExecutorContext } from '../context.ts';
import type { OciMount } from '../spec/spec.ts';
import type { FirstStartPlan, FirstStartRecord } from '../task-state.ts';

/** A volume with this many files has a database, whatever its image brings. */
const filesMax = 200;
/**
 * How long a first start lasts without a health check. Nothing shows its end then, so a later crash
 * does not count as a cut start.
 */
const uncheckedStartMs = 600_000;
/**
 * The end of `postmaster.opts`, PostgreSQL's record of its last command line, after the official
 * entry point has started the temporary server for the init scripts. The final server replaces it.
 */
const temporaryServerOptions = / "-D" .* "-c" "listen_addresses=" "-p" "\d+"$/;

type Context = Pick<ExecutorContext, 'clock' | 'log' | 'states' | 'volumes'>;

export interface PreparedDatabase {
  readonly task: AssignedTask;
  readonly image: ImageConfig;
  /** The spec's mounts with their templates expanded, and the image's volumes. */
  readonly wanted: readonly Mount[];
  readonly mounts: readonly OciMount[];
  withImage<T>(work: (root: string) => Promise<T>): Promise<T>;
}

/**
 * Plans to follow the task's first start. Returns undefined if the task is no database, or if its
 * volume already has files.
 */
export async function planFirstStart(
  context: Context,
  prepared: PreparedDatabase,
): Promise<FirstStartPlan | undefined> {
  const { task, image, wanted, mounts, withImage } = prepared;
  const server = identifyDatabase({ ...task.spec.ContainerSpec, Mounts: wanted }, task.serviceLabels, image);
  const mount = server?.database.initializesOnce && server.mount;
  const isAt = ({ destination }: OciMount, path: string) => isWithin(destination, path) && isWithin(path, destination);
  const bound = mount && mounts.find((one) => isAt(one, mount.Target));
  if (mount === undefined || bound === undefined) return undefined;
  const files = await listFiles(context, bound.source);
  if (files.length >= filesMax) return undefined;
  const [imageFiles, imageScripts] = await withImage(async (root) => [
    await listFiles(context, await resolveInRoot(root, mount.Target)),
    await listFiles(context, await resolveInRoot(root, initScriptsFolder)),
  ]);
  if (files.some((file) => !imageFiles.includes(file))) return undefined;
  const scripts = mounts.some((one) => isAt(one, initScriptsFolder)) ? [] : [...imageScripts];
  for (const { type, source, destination } of mounts)
    if (type === 'bind' && isWithin(destination, initScriptsFolder))
      scripts.push(...(await listFiles(context, source)));
  const isWhole = isNamedVolume(mount) && !mount.VolumeOptions?.Subpath;
  const [facts] = isWhole ? await context.volumes.list(false, mount.Source) : [];
  return {
    folder: bound.source,
    imageFiles,
    isAnonymous: !mount.Source,
    isCertain: true,
    // The managers refuse a status with a text of more than 1,024 characters.
    target: bound.destination.slice(0, 1024),
    ...defined({ volume: facts !== undefined && isLocalVolume(facts) ? facts.name : undefined }),
    ...(scripts.length > 0 && { hasScripts: true }),
  };
}

/** The first start of one container. Its state is on disk, so it outlasts the daemon. */
export class FirstStartWatch {
  readonly #context: Context;
  readonly #taskId: string;
  readonly #plan: FirstStartPlan;
  readonly #isChecked: boolean;
  /** Undefined: the container has not started yet. */
  #record: FirstStartRecord | undefined;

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

  describe(): FirstStart | undefined {
    const { target, volume, hasScripts, isCertain } = this.#plan;
    const state = this.#record?.state ?? 'open';
    return state === 'forestalled' ? undefined : { state, target, ...defined({ volume, hasScripts, isCertain }) };
  }

  /** Reads how far an earlier daemon or container of the task has come. */
  async load(): Promise<void> {
    this.#record = await this.#context.states.firstStart(this.#taskId);
  }

  /**
   * Looks at the volume again just before the container starts. The task's predecessor may have
   * written to it since, or the task's own container before its host went off.
   */
  async begin(): Promise<void> {
    if (await this.#hasPassedTooEarly()) return this.#save('cut');
    if (!this.isOpen) return;
    if (!(await this.#hasNewFiles())) return this.#save('open');
    if (this.#record === undefined) return this.#save('forestalled');
    return this.#save(this.#isChecked && !this.#plan.isAnonymous ? 'cut' : 'over');
  }

  async notePassedCheck(): Promise<void> {
    if (this.isOpen) await this.#save('over');
  }

  /**
   * Notes whether the container's end has cut the first start off. Call it while the volume is
   * still mounted. `wasStopped`: the container got our stop signal.
   */
  async noteExit(exitCode: number, wasStopped: boolean): Promise<void> {
    if (await this.#hasPassedTooEarly()) return this.#save('cut');
    // The next task gets a new anonymous volume, and so begins anew.
    if (this.#record?.state !== 'open' || this.#plan.isAnonymous) return;
    const isEarly = this.#isChecked || this.#context.clock.now() - this.#record.at < uncheckedStartMs;
    const isBroken = wasStopped ? this.#isChecked : exitCode !== 0 && isEarly;
    if (isBroken && (await this.#hasNewFiles())) await this.#save('cut');
  }

  /**
   * Whether the container that has ended got no further than PostgreSQL's temporary server, which
   * passes a health check over the Unix socket while the init scripts still run.
   */
  async #hasPassedTooEarly(): Promise<boolean> {
    if (this.#record?.state !== 'over' || this.#plan.isAnonymous) return false;
    const script = 'find -H "$1" -maxdepth 3 -type f -name postmaster.opts -size -64k -exec cat {} + | head -n 8';
    const lines = await readLines(this.#context, script, this.#plan.folder);
    return lines.length > 0 && lines.every((line) => temporaryServerOptions.test(line));
  }

  async #hasNewFiles(): Promise<boolean> {
    const { folder, imageFiles } = this.#plan;
    return (await listFiles(this.#context, folder)).some((file) => !imageFiles.includes(file));
  }

  /**
   * Records the state, and only logs an error: a full disk must neither keep the container from
   * starting nor hide its exit.
   */
  async #save(state: FirstStartRecord['state']): Promise<void> {
    const { clock, log, states } = this.#context;
    this.#record = { state, at: clock.now() };
    await states.saveFirstStart(this.#taskId, this.#record).catch((error: unknown) => {
      log.warn("recording a database's first start", { task: this.#taskId, error: messageOf(error) });
    });
  }
}

/**
 * Lists the first files at or below a path. Folders do not count, since an entry point makes some
 * before it checks its settings. An error counts as a file, so that nothing is taken for empty
 * which could not be read. A child process reads, because a file server may hang.
 */
async function listFiles(context: Context, path: string | undefined): Promise<readonly string[]> {
  if (path === undefined) return [];
  const script = `find -H "$1" -name lost+found -prune -o ! -type d -printf '/%P\\n' 2>&1 | head -n ${filesMax}`;
  return readLines(context, script, path);
}

/** Runs a shell script on a path. Returns the lines of its output, or those of its error. */
async function readLines({ clock }: Context, script: string, path: string): Promise<readonly string[]> {
  const output = await runUnqueued('sh', ['-c', script, 'sh', path], { clock }).catch(messageOf);
  return output.split('\n').filter((line) => line !== '');
}
