/**
 * The executor's per-task state on disk. It survives restarts of the agent, containerd and the
 * host.
 */

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder, writeAtomically } from '../../lib/atomic-file.ts';
import type { PortConfig } from '../../model/spec.ts';
import type { FirstStart } from '../../model/volumes/first-start.ts';
import type { AnonymousVolume } from '../../model/volumes/volume.ts';
import type { Exit, Verdict } from '../executor/port.ts';
import { isMissing, readOrUndefined, removeTree, writeSmallFile } from '../system/files.ts';
import { run } from '../system/run.ts';
import type { HealthPlan } from './health/health.ts';

export interface ContainerRecord {
  readonly snapshotter: string;
  readonly cgroupsPath: string;
  readonly stopSignal: number;
  /** The digest of the container's image, whose tag may move on. Absent: unknown. */
  readonly imageDigest?: string;
  readonly ports: readonly PortConfig[];
  /** The container's address on the node's gateway subnet. */
  readonly gateway?: string;
  readonly health?: HealthPlan;
  /** The names of the container's volumes. */
  readonly volumes?: readonly string[];
  readonly anonymousVolumes?: readonly AnonymousVolume[];
  /** The host's paths of the volumes and binds to which the container may write. */
  readonly writable?: readonly string[];
  /** Set if the container is a database whose first start had not ended when it was prepared. */
  readonly firstStart?: FirstStartPlan;
  /**
   * The container was told to stop because the host shuts down, so its exit does not end the task.
   */
  readonly halted?: true;
}

export interface ExitRecord extends Exit {
  readonly pid: number;
  readonly firstStart?: FirstStart;
}

export interface FirstStartPlan extends Omit<FirstStart, 'state'> {
  /** The host's path of the database's mount. */
  readonly folder: string;
  /** The files that the image puts into an empty volume. */
  readonly imageFiles: readonly string[];
  readonly isAnonymous: boolean;
  /** The next task may get this anonymous volume again. */
  readonly mayBeKept?: true;
  /** The name of the task's service. Absent: 0.8.0 has made the plan. */
  readonly service?: string;
  readonly isInStack?: boolean;
  /** The path of a PostgreSQL's data folder, from `folder`. */
  readonly pgData?: string;
  /** Another task had written to the folder, so this one makes no first start. */
  readonly hasFiles?: true;
  /** The image runs its init scripts at each start until they have succeeded, as Bitnami's do. */
  readonly resumes?: true;
}

export interface FirstStartRecord {
  /** `forestalled`: another task wrote to the volume before this one started. */
  readonly state: FirstStart['state'] | 'forestalled';
  /** When the first start reached this state, in ms since the epoch. */
  readonly at: number;
  /** The server that was last seen running while the start was open. */
  readonly server?: 'temporary' | 'final';
  /** As in `FirstStart`. */
  readonly isRepeated?: true;
}

/** The container has got its stop signal. */
interface StopRecord {
  /**
   * The host's uptime when the signal was sent. The uptime outlasts the daemon, and nobody can set
   * it. It begins anew with a boot, which no container outlasts.
   */
  readonly signalledAtUptimeMs: number;
  readonly verdict?: Verdict;
}

export class TaskStates {
  readonly #directory: string;
  /** Tasks that may have records. A new task need not look for files that do not exist. */
  #known: Promise<Set<string>> | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  home(taskId: string): string {
    return join(this.#directory, taskId);
  }

  /**
   * Returns the directory of a task's logs. It is the task's own, which saves a directory per
   * container.
   */
  logDirectory(taskId: string): string {
    return this.home(taskId);
  }

  /**
   * Creates the pipe for a container's input, and returns its path. A pipe without data keeps alive
   * a program that exits at the end of its input. The runtime blocks until it can open the pipe.
   */
  async openInput(taskId: string): Promise<string> {
    const path = join(this.home(taskId), 'stdin');
    await removeTree(path);
    await run('mkfifo', ['-m', '600', path]);
    return path;
  }

  /** Saves a container's record. The write is not atomic: a torn record is treated as missing. */
  async saveContainer(taskId: string, record: ContainerRecord): Promise<void> {
    (await this.#knownTasks()).add(taskId);
    await makeFolder(this.home(taskId), 0o700);
    await writeSmallFile(join(this.home(taskId), 'container.json'), JSON.stringify(record), { mode: 0o600 });
  }

  container(taskId: string): Promise<ContainerRecord | undefined> {
    return this.#read<ContainerRecord>(taskId, 'container.json');
  }

  async saveExit(taskId: string, record: ExitRecord): Promise<void> {
    (await this.#knownTasks()).add(taskId);
    return writeAtomically(join(this.home(taskId), 'exit.json'), JSON.stringify(record), { durable: false });
  }

  exit(taskId: string): Promise<ExitRecord | undefined> {
    return this.#read<ExitRecord>(taskId, 'exit.json');
  }

  /**
   * Saves the record of a stop. The record has its own file, so that a torn write costs only a
   * second signal.
   */
  saveStop(taskId: string, record: StopRecord): Promise<void> {
    return writeSmallFile(join(this.home(taskId), 'stop.json'), JSON.stringify(record), { mode: 0o600 });
  }

  stop(taskId: string): Promise<StopRecord | undefined> {
    return this.#read<StopRecord>(taskId, 'stop.json');
  }

  removeStop(taskId: string): Promise<void> {
    return removeTree(join(this.home(taskId), 'stop.json'));
  }

  saveFirstStart(taskId: string, record: FirstStartRecord): Promise<void> {
    return writeAtomically(join(this.home(taskId), 'first-start.json'), JSON.stringify(record));
  }

  firstStart(taskId: string): Promise<FirstStartRecord | undefined> {
    return this.#read<FirstStartRecord>(taskId, 'first-start.json');
  }

  /** Lists the tasks that mount this volume and have not ended. */
  async usersOf(volume: string): Promise<readonly string[]> {
    const users: string[] = [];
    for (const taskId of await this.list()) {
      const record = await this.container(taskId);
      if (record?.volumes?.includes(volume) === true && (await this.exit(taskId)) === undefined) users.push(taskId);
    }
    return users;
  }

  async remove(taskId: string): Promise<void> {
    await removeTree(this.home(taskId));
    (await this.#knownTasks()).delete(taskId);
  }

  async list(): Promise<readonly string[]> {
    try {
      return (await readdir(this.#directory)).toSorted();
    } catch (error) {
      if (isMissing(error)) return [];
      throw error;
    }
  }

  #knownTasks(): Promise<Set<string>> {
    this.#known ??= this.list().then(
      (ids) => new Set(ids),
      (error: unknown) => {
        this.#known = undefined;
        throw error;
      },
    );
    return this.#known;
  }

  async #read<T>(taskId: string, name: string): Promise<T | undefined> {
    if (!(await this.#knownTasks()).has(taskId)) return undefined;
    const text = await readOrUndefined(join(this.home(taskId), name));
    if (text === undefined) return undefined;
    try {
      return JSON.parse(text) as T;
    } catch {
      // The record was torn by a power cut, after which the container is gone too.
      return undefined;
    }
  }
}
