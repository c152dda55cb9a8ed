/** Volumes in memory: names without files. They outlive agents and containers. */
import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import type { NodeDescription } from '../../model/objects.ts';
import { withoutPasswords } from '../../model/values/volume-options.ts';
import { usesAfter, type VolumeFacts } from '../../model/volume.ts';
import { displayName } from '../../tasks/name.ts';
import { volumesOf } from '../../tasks/volumes.ts';
import type { NodeVolumes } from './port.ts';

export interface MemoryVolumesOptions {
  readonly clock: Clock;
  readonly description: NodeDescription;
}

export class MemoryVolumes implements NodeVolumes {
  readonly #options: MemoryVolumesOptions;
  readonly #volumes = new Map<string, VolumeFacts>();
  /** Names, by task. */
  readonly #used = new Map<string, readonly string[]>();
  #changed = () => {};

  constructor(options: MemoryVolumesOptions) {
    this.#options = options;
  }

  use(task: AssignedTask): void {
    const { clock, description } = this.#options;
    const own = volumesOf(task, { description });
    for (const { name, mount } of own) {
      const { Labels: labels = {}, DriverConfig: driver } = mount.VolumeOptions ?? {};
      const options = Object.entries(driver?.Options ?? {}).map(
        ([key, text]) => [key, withoutPasswords(text)] as const,
      );
      const now = clock.now();
      const before = this.#volumes.get(name) ?? { name, labels, options: Object.fromEntries(options), createdAt: now };
      const uses = usesAfter({ usedBy: displayName(task, undefined), usedAt: now }, this.#volumes.get(name));
      this.#volumes.set(name, { ...before, ...uses });
    }
    this.#used.set(
      task.id,
      own.map(({ name }) => name),
    );
    if (own.length > 0) this.#changed();
  }

  release(taskId: string): void {
    this.#used.delete(taskId);
  }

  async list(withSizes: boolean): Promise<readonly VolumeFacts[]> {
    return [...this.#volumes.values()].map((one) => (withSizes ? { ...one, sizeBytes: 0 } : one));
  }

  async remove(name: string): Promise<boolean> {
    const users = [...this.#used].filter(([, names]) => names.includes(name)).map(([taskId]) => taskId);
    if (users.length > 0) throw new ClusterError('conflict', `volume is in use - [${users.join(', ')}]`);
    const isThere = this.#volumes.delete(name);
    if (isThere) this.#changed();
    return isThere;
  }

  onChange(handle: () => void): void {
    this.#changed = handle;
  }
}
