/**
 * Local volumes: named ones live until someone removes them, anonymous ones as long as their task.
 * An empty volume starts with what the image has at the mount's target, as Docker fills it, owner
 * and mode included.
 */
import { mkdir, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import { SerialQueues } from '../../lib/serial-queue.ts';
import type { VolumeFacts } from '../../model/volume.ts';
import {
  checkVolumeName,
  describeFileSystem,
  type VolumeFileSystem,
  withoutPasswords,
} from '../../model/volume-options.ts';
import type { NodeVolumes } from '../executor/port.ts';
import { FilePrograms } from './file-programs.ts';
import { isMissing, readOrUndefined, removeTree, writeAtomically } from './files.ts';
import { isRemote, mountsIn, mountTable } from './mount-table.ts';
import { resolveInRoot } from './rootfs.ts';
import { memoryFolderName } from './task-files.ts';
import { VolumeMounts } from './volume-mounts.ts';

export interface VolumeRequest {
  readonly name: string;
  readonly taskId: string;
  /** The slot of the task, `web.1`. */
  readonly slot: string;
  /** The volume's index among the task's mounts. */
  readonly at: number;
  /** Goes away with its task. */
  readonly isAnonymous: boolean;
  readonly labels: Readonly<Record<string, string>>;
  /** Undefined: the spec says nothing, so it is what the volume of this name is. */
  readonly fileSystem: VolumeFileSystem | undefined;
  /** Where it will be mounted, and the path in the image to copy from. */
  readonly target: string;
  readonly copy: boolean;
  /** The folder of the volume that the task gets; empty: all of it. */
  readonly subpath: string;
}

interface VolumeRecord {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly taskId?: string;
  readonly fileSystem?: VolumeFileSystem;
  /** Absent: an older version made it. */
  readonly createdAt?: number;
}

type LastUse = Pick<VolumeFacts, 'usedBy' | 'usedAt'>;

interface Filling {
  readonly image: string;
  readonly target: string;
  readonly volume: string;
  /** Options of `cp`. */
  readonly how: '-a' | '-an';
}

type WithImage = (work: (root: string) => Promise<void>) => Promise<void>;

/** Images may have gigabytes to copy. */
const copyLimitMs = 10 * 60_000;
/** Volumes that are not measured by then have no size. */
const measureLimitS = 10;

export interface VolumesOptions {
  readonly directory: string;
  readonly clock: Clock;
  /** Tasks that have the volume since before this agent started. */
  readonly earlierUsersOf?: (name: string) => Promise<readonly string[]>;
}

export class Volumes implements NodeVolumes {
  readonly #options: VolumesOptions;
  readonly #directory: string;
  readonly #programs: FilePrograms;
  /** By task, since this agent started. */
  readonly #used = new Map<string, Set<string>>();
  #changed = () => {};
  readonly #mounts: VolumeMounts;
  /** Two tasks that use a new volume at once: the second waits until the first has filled it. */
  readonly #queues = new SerialQueues<string>();

  constructor(options: VolumesOptions) {
    const { directory, clock } = options;
    this.#options = options;
    this.#directory = directory;
    this.#programs = new FilePrograms(clock);
    const mounts = `/run/${memoryFolderName(directory)}`;
    this.#mounts = new VolumeMounts({ directory: mounts, programs: this.#programs, clock });
  }

  /**
   * Whether a path of the host can be bound; with `create`, it becomes a folder if it is missing.
   */
  hasBindSource(path: string, create: boolean): Promise<boolean> {
    return this.#programs.isThere(path, create);
  }

  /**
   * The volume's directory, made, mounted and filled as needed, for as long as the task uses it.
   * `withImage` shows the image's files.
   */
  async use(request: VolumeRequest, withImage: WithImage): Promise<string> {
    checkVolumeName(request.name);
    return this.#queues.run(request.name, async () => {
      this.#used.set(request.taskId, (this.#used.get(request.taskId) ?? new Set()).add(request.name));
      const root = await this.#root(request, withImage);
      await this.#noteUse(request);
      if (request.subpath === '') return root;
      return this.#mounts.useFolder(request.taskId, request.at, { root, subpath: request.subpath });
    });
  }

  /** Names of the volumes that the task has. */
  usedBy(taskId: string): readonly string[] {
    return [...(this.#used.get(taskId) ?? [])];
  }

  /** The task has ended: unmounts what no other task uses. */
  release(taskId: string): Promise<void> {
    this.#used.delete(taskId);
    return this.#mounts.release(taskId);
  }

  onChange(handle: () => void): void {
    this.#changed = handle;
  }

  async list(withSizes: boolean): Promise<readonly VolumeFacts[]> {
    const found: VolumeFacts[] = [];
    for (const name of await this.#names()) {
      const record = await this.#record(name);
      if (record === undefined || record.taskId !== undefined) continue;
      const { labels, fileSystem, createdAt } = record;
      const { type, device, options: o = '' } = fileSystem ?? {};
      const options = fileSystem === undefined ? {} : defined({ type, device, o: withoutPasswords(o) || undefined });
      const last = parsed<LastUse>(await readOrUndefined(this.#lastUseOf(name)));
      const since = createdAt ?? (await stat(join(this.#directory, name))).birthtimeMs;
      found.push({ name, labels, options, usedBy: '', usedAt: since, createdAt: since, ...last });
    }
    const plain = found.filter(({ options }) => Object.keys(options).length === 0);
    const sizes = withSizes ? await this.#measure(plain.map(({ name }) => name)) : new Map<string, number>();
    return found.map((facts) => ({ ...facts, ...defined({ sizeBytes: sizes.get(facts.name) }) }));
  }

  /** With its files, but without those of another machine. */
  async remove(name: string): Promise<boolean> {
    checkVolumeName(name);
    const isThere = await this.#queues.run(name, async () => {
      const now = [...this.#used].filter(([, names]) => names.has(name)).map(([taskId]) => taskId);
      const users = new Set([...now, ...((await this.#options.earlierUsersOf?.(name)) ?? [])]);
      if (users.size > 0) throw new ClusterError('conflict', `volume is in use - [${[...users].join(', ')}]`);
      if ((await this.#record(name)) === undefined) return false;
      await this.#removeFolder(name);
      return true;
    });
    if (isThere) this.#changed();
    return isThere;
  }

  /** In one program, which gives up in time and has printed the first sizes by then. */
  async #measure(names: readonly string[]): Promise<ReadonlyMap<string, number>> {
    if (names.length === 0) return new Map();
    const script = `cd "$1" && shift && { timeout ${measureLimitS} du -skx -- "$@"; true; }`;
    const folders = names.map((name) => `./${name}/_data`);
    const lines = (await this.#programs.run('sh', ['-c', script, 'sh', this.#directory, ...folders])).split('\n');
    return new Map(
      lines.flatMap((line) => {
        const [, kibibytes, name] = /^(\d+)\t\.\/([^/]+)\/_data$/.exec(line) ?? [];
        return name === undefined ? [] : [[name, Number(kibibytes) * 1024] as const];
      }),
    );
  }

  #lastUseOf(name: string): string {
    return join(this.#directory, name, 'used.json');
  }

  /** Losing it in a power cut costs nothing but the order in which nodes are asked for the data. */
  async #noteUse({ name, slot, isAnonymous }: VolumeRequest): Promise<void> {
    if (isAnonymous) return;
    const use: LastUse = { usedBy: slot, usedAt: this.#options.clock.now() };
    await writeAtomically(this.#lastUseOf(name), JSON.stringify(use), false);
    this.#changed();
  }

  /** The same, and removes its anonymous volumes. */
  async removeOf(taskId: string): Promise<void> {
    await this.release(taskId);
    for (const name of await this.#names()) {
      if (!name.startsWith(`${taskId}-`)) continue;
      const record = await this.#record(name);
      if (record === undefined || record.taskId === taskId) await this.#removeFolder(name);
    }
  }

  async #root(request: VolumeRequest, withImage: WithImage): Promise<string> {
    const record = await this.#record(request.name);
    const fileSystem = request.fileSystem ?? record?.fileSystem;
    if (fileSystem === undefined) return this.#folder(request, withImage, record === undefined);
    const { name, taskId, copy, target } = request;
    if (record !== undefined && record.fileSystem === undefined && !(await this.#isEmpty(this.#dataOf(name)))) {
      throw differs(name, fileSystem);
    }
    const root = await this.#mounts.use(taskId, name, fileSystem);
    // Checked even without copy-up, so that a container is not the first to hang on a silent
    // server.
    const isEmpty = await this.#isEmptyApart(root);
    // Other nodes may fill it at the same time: what is there stays.
    if (copy && isEmpty) await withImage((image) => this.#fill({ image, target, volume: root, how: '-an' }));
    await this.#write({ ...request, fileSystem }, record);
    return root;
  }

  async #folder(request: VolumeRequest, withImage: WithImage, isNew: boolean): Promise<string> {
    const volume = this.#dataOf(request.name);
    if (isNew) await mkdir(volume, { recursive: true });
    if (request.copy && (isNew || (await this.#isEmpty(volume)))) {
      await withImage((image) => this.#fill({ image, target: request.target, volume, how: '-a' }));
    }
    // The record is written last: without it the volume was not finished and is filled again.
    if (isNew) await this.#write(request);
    return volume;
  }

  #dataOf(name: string): string {
    return join(this.#directory, name, '_data');
  }

  /** A remote file system may be mounted on the folder. */
  async #isEmpty(folder: string): Promise<boolean> {
    const remote = (await mountTable()).filter(isRemote);
    if (remote.some(({ path }) => path === folder || folder.startsWith(`${path}/`))) return this.#isEmptyApart(folder);
    return (await readdir(folder)).length === 0;
  }

  async #isEmptyApart(folder: string): Promise<boolean> {
    const args = [folder, '-mindepth', '1', '-maxdepth', '1', '-print', '-quit'];
    return (await this.#programs.run('find', args)) === '';
  }

  async #write(request: VolumeRequest, before?: VolumeRecord): Promise<void> {
    const { name, labels, taskId, isAnonymous, fileSystem } = request;
    const createdAt = before?.createdAt ?? this.#options.clock.now();
    const own = defined({ fileSystem, taskId: isAnonymous ? taskId : undefined });
    const record: VolumeRecord = { name, labels, ...own, createdAt };
    if (JSON.stringify(record) === JSON.stringify(before)) return;
    await writeAtomically(join(this.#directory, name, 'volume.json'), JSON.stringify(record), true);
  }

  /**
   * Copies the image's directory into the volume, with owners and modes. The volume stays empty if
   * the image has none.
   */
  async #fill({ image, target, volume, how }: Filling): Promise<void> {
    const source = await resolveInRoot(image, target);
    const stats = source === undefined ? undefined : await stat(source);
    if (source === undefined || stats?.isDirectory() !== true) return;
    const script = 'cp "$1" -- "$2/." "$3" && chown "$4" -- "$3" && chmod "$5" -- "$3"';
    const owner = [`${stats.uid}:${stats.gid}`, (stats.mode & 0o7777).toString(8)];
    try {
      await this.#programs.run('sh', ['-c', script, 'sh', how, source, volume, ...owner], copyLimitMs);
    } catch (error) {
      const advice = /not permitted/.test(messageOf(error)) ? ' (the option nocopy leaves this out)' : '';
      const kind = isKind(error, 'deadline') ? 'unavailable' : 'failed_precondition';
      throw new ClusterError(kind, `failed to populate volume: ${messageOf(error)}${advice}`, { cause: error });
    }
  }

  /** Deletes nothing that is mounted in it: a folder can be another machine's. */
  async #removeFolder(name: string): Promise<void> {
    const folder = join(this.#directory, name);
    for (const path of mountsIn(folder, await mountTable()))
      await this.#programs.run('umount', ['-i', '-c', '--', path]);
    const [left] = mountsIn(folder, await mountTable());
    if (left !== undefined) throw new ClusterError('failed_precondition', `${left} is still mounted: unmount it first`);
    await removeTree(folder);
  }

  async #record(name: string): Promise<VolumeRecord | undefined> {
    return parsed(await readOrUndefined(join(this.#directory, name, 'volume.json')));
  }

  async #names(): Promise<readonly string[]> {
    try {
      return (await readdir(this.#directory)).toSorted();
    } catch (error) {
      if (isMissing(error)) return [];
      throw error;
    }
  }
}

/** Undefined also for what a power cut has left of a file. */
function parsed<T>(text: string | undefined): T | undefined {
  try {
    return text === undefined ? undefined : (JSON.parse(text) as T);
  } catch {
    return undefined;
  }
}

function differs(name: string, fileSystem: VolumeFileSystem): ClusterError {
  return new ClusterError(
    'failed_precondition',
    `volume "${name}" has files of its own on this node, and the service asks for another file system (${describeFileSystem(fileSystem)}): use another name, or remove the volume, which deletes these files`,
  );
}
