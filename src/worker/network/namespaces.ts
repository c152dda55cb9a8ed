/**
 * The network namespaces of tasks. Containers are created in them, and keep them while the daemon
 * is down.
 */
import type { NetworkProblem } from '../../model/objects.ts';
import { addAllNetns, addNetns, listNetns, nameNetns, removeNetns } from './kernel/netns.ts';
import {
  type Desired,
  type DriverPart,
  type Failures,
  failuresOf,
  type SandboxRecord,
  type SyncOptions,
} from './parts.ts';

export interface NamespacesOptions {
  /** The prefix of the namespaces' names. Each daemon on a machine has its own. */
  readonly prefix: string;
  /** Finds the main process of the task's container, once the container's creation has ended. */
  readonly findMainProcess?: (taskId: string) => Promise<number | undefined>;
}

export class Namespaces implements DriverPart {
  readonly #options: NamespacesOptions;

  constructor(options: NamespacesOptions) {
    this.#options = options;
  }

  nameFor(taskId: string): string {
    return `${this.#options.prefix}-${taskId}`;
  }

  /**
   * Creates the namespaces of the sandboxes. Skips containers that have only a gateway link,
   * because the script for that link creates their namespace.
   */
  async wire(sandboxes: readonly SandboxRecord[]): Promise<Failures> {
    const needed = sandboxes.filter(({ mode, attachments }) => mode === 'none' || attachments.length > 0);
    try {
      await addAllNetns(needed.map(({ netns }) => netns));
      return new Map();
    } catch {
      return failuresOf(needed, ({ netns }) => addNetns(netns));
    }
  }

  unwire({ netns }: SandboxRecord): Promise<void> {
    return removeNetns([netns]);
  }

  /** Restores namespaces after a reboot, and names that another program deleted. */
  async sync({ sandboxes }: Desired, { full }: SyncOptions = { full: true }): Promise<readonly NetworkProblem[]> {
    if (!full) return [];
    await this.#removeOthers(new Set([...sandboxes.values()].map(({ netns }) => netns)));
    for (const { netns, taskId } of sandboxes.values()) {
      // An error is ignored, because the other parts must not depend on containerd. A later sync
      // corrects the name.
      const pid = await this.#options.findMainProcess?.(taskId).catch(() => undefined);
      await nameNetns(netns, pid);
    }
    return [];
  }

  async close(): Promise<void> {}

  destroy(): Promise<void> {
    return this.#removeOthers(new Set());
  }

  /**
   * Removes unwanted task namespaces, including broken ones. A `-` after the prefix marks an
   * overlay namespace.
   */
  async #removeOthers(wanted: ReadonlySet<string>): Promise<void> {
    const begin = this.nameFor('');
    const { names, broken } = await listNetns(begin);
    await removeNetns(
      [...names, ...broken].filter((name) => !name.slice(begin.length).includes('-') && !wanted.has(name)),
    );
  }
}
