/**
 * Volumes of plugins. A plugin counts its mounts by the ids that it is given, and keeps a volume
 * mounted until each id is unmounted. So an id is on disk before the plugin sees it, and stays
 * there until the plugin has answered the unmount.
 */
import { writeAtomically } from '../../lib/atomic-file.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import { SerialQueue, SerialQueues } from '../../lib/serial-queue.ts';
import type { VolumePlugin } from '../../model/values/volume-options.ts';
import { readJson } from '../system/files.ts';
import type { Plugins } from './plugins.ts';

interface PluginMount {
  readonly driver: string;
  readonly name: string;
  readonly taskId: string;
  /** The task ended while the plugin did not answer. */
  readonly isStale?: true;
}

export class PluginVolumes {
  readonly #plugins: Plugins;
  readonly #path: string;
  readonly #writes = new SerialQueue();
  /**
   * Serialises the mounts and unmounts of each volume. Some plugins only count them, so a repeated
   * unmount would take the volume from the next task.
   */
  readonly #calls = new SerialQueues<string>();
  /**
   * The mounts by id. Their file is read only once, so a task without plugins costs no file call.
   */
  #mounts: Map<string, PluginMount> | undefined;

  constructor(plugins: Plugins, path: string) {
    this.#plugins = plugins;
    this.#path = path;
  }

  /** Creates the volume unless the plugin has it: some plugins refuse a second create. */
  async create(name: string, { driver, options }: VolumePlugin): Promise<void> {
    const { Implements: kinds } = await this.#plugins.call(driver, 'Plugin.Activate', {});
    if (!Array.isArray(kinds) || !kinds.includes('VolumeDriver')) {
      throw new ClusterError('failed_precondition', `plugin "${driver}" is not a volume driver`);
    }
    if (await this.#exists(driver, name)) return;
    await this.#plugins.call(driver, 'VolumeDriver.Create', { Name: name, Opts: options }).catch(async (error) => {
      if (!(await this.#exists(driver, name))) throw error; // otherwise another node was first
    });
  }

  /**
   * Has the plugin mount the volume, and returns the mount point. `at` numbers the mounts of a
   * task. Safe to repeat.
   */
  async mount(mount: PluginMount, at: number): Promise<string> {
    const { driver, name, taskId } = mount;
    const id = `${taskId}-${at}`;
    await this.#unmount((known, knownId) => knownId === id || (known.isStale === true && known.name === name));
    await this.#save(id, mount);
    const { Mountpoint: path } = await this.#calls.run(name, () =>
      this.#plugins.call(driver, 'VolumeDriver.Mount', { Name: name, ID: id }),
    );
    if (typeof path === 'string' && path.startsWith('/')) return path;
    throw new ClusterError('failed_precondition', `volume plugin "${driver}" gave no mount point for "${name}"`);
  }

  /**
   * Unmounts the task's volumes. Does not fail for a plugin that is away, because `releaseStale`
   * completes the work.
   */
  release(taskId: string): Promise<void> {
    return this.#unmount((mount) => mount.taskId === taskId && mount.isStale !== true);
  }

  releaseStale(): Promise<void> {
    return this.#unmount((mount) => mount.isStale === true);
  }

  async remove(driver: string, name: string): Promise<void> {
    await this.#unmount((mount) => mount.name === name);
    await this.#plugins.call(driver, 'VolumeDriver.Remove', { Name: name }).catch(async (error) => {
      if (await this.#exists(driver, name)) throw error; // otherwise another node was first
    });
  }

  /**
   * Whether the plugin has the volume. The protocol has no code for "not found", so every refusal
   * counts as that.
   */
  async #exists(driver: string, name: string): Promise<boolean> {
    try {
      return Boolean((await this.#plugins.call(driver, 'VolumeDriver.Get', { Name: name }))['Volume']);
    } catch (error) {
      if (isKind(error, 'failed_precondition')) return false;
      throw error;
    }
  }

  async #unmount(matches: (mount: PluginMount, id: string) => boolean): Promise<void> {
    const mounts = await this.#load();
    for (const [id, mount] of mounts) {
      if (!matches(mount, id)) continue;
      await this.#calls.run(mount.name, async () => {
        if (mounts.get(id) === mount) await this.#unmountOne(id, mount);
      });
    }
  }

  async #unmountOne(id: string, mount: PluginMount): Promise<void> {
    const isDone = await this.#plugins.call(mount.driver, 'VolumeDriver.Unmount', { Name: mount.name, ID: id }).then(
      () => true,
      (error) => isKind(error, 'failed_precondition'), // "volume is not mounted"
    );
    await this.#save(id, isDone ? undefined : { ...mount, isStale: true });
  }

  async #load(): Promise<Map<string, PluginMount>> {
    if (this.#mounts !== undefined) return this.#mounts;
    const stored = await readJson<[string, PluginMount][]>(this.#path);
    this.#mounts ??= new Map(stored);
    return this.#mounts;
  }

  async #save(id: string, mount: PluginMount | undefined): Promise<void> {
    const mounts = await this.#load();
    if (mount === undefined) mounts.delete(id);
    else mounts.set(id, mount);
    await this.#writes.run(() => writeAtomically(this.#path, JSON.stringify([...mounts])));
  }
}
