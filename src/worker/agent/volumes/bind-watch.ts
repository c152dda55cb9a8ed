/**
 * Checks one task's binds before its start, and watches whether they have files while it runs
 * (`model/volumes/bind.ts`).
 */

import { type Clock, deadline, sleep } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import type { TaskBind } from '../../../model/volumes/bind.ts';
import type { NodeVolumes } from '../../executor/port.ts';

/** The pause between two looks doubles up to `lookMsMax`, since most first writes come early. */
const firstLookMs = 500;
const lookMsMax = 10_000;
/** How long the report of a task's end waits for a file server. */
const lastLookMs = 2_000;
/**
 * A folder that its task has emptied counts as filled only after this many looks in a row. It may
 * be a queue, whose every change would otherwise be a write of the managers.
 */
const refillLooks = 6;

type Folders = Pick<NodeVolumes, 'hasBindFiles'> | undefined;

/** A folder that had files is empty on this node. */
export class EmptyBindError extends ClusterError {
  constructor(path: string) {
    super(
      'failed_precondition',
      `bind source ${path} has no files on this node, but had some when the service last ran: mount or copy them, or let the service start without them with x-sticky: false`,
    );
  }
}

/**
 * Refuses a node that lacks files which the task needs. Creates nothing. Errors: `EmptyBindError`.
 */
export async function checkBinds(folders: Folders, binds: readonly TaskBind[] = []): Promise<void> {
  for (const { path, needsFiles } of binds)
    if (needsFiles === true && (await folders?.hasBindFiles?.(path)) === false) throw new EmptyBindError(path);
}

export interface BindWatchOptions {
  readonly folders: Folders;
  readonly clock: Clock;
  /** Returns the paths that had files at the last look. Undefined: the task has never started. */
  readonly filled: () => readonly string[] | undefined;
  readonly observed: (filled: readonly string[]) => void;
}

export class BindWatch {
  readonly #options: BindWatchOptions;
  #binds: readonly TaskBind[];
  /** For each path that the task has emptied, the looks with files that it still needs. */
  readonly #owedLooks = new Map<string, number>();
  /** Set while the container may write. */
  #watching: AbortController | undefined;

  constructor(options: BindWatchOptions, binds: readonly TaskBind[] = []) {
    this.#options = options;
    this.#binds = binds;
  }

  /**
   * Takes over what the managers have sent last. A task that runs already is watched from now on.
   */
  update(binds: readonly TaskBind[] = []): void {
    const isFirst = this.#binds.length === 0 && binds.length > 0;
    this.#binds = binds;
    if (isFirst && this.#watching !== undefined) this.begin();
  }

  /** Errors: `EmptyBindError`. */
  check(): Promise<void> {
    // After a boot, the task's own last look is later than what the managers have sent.
    const own = this.#options.filled()?.filter((path) => this.#binds.some((bind) => bind.path === path));
    return checkBinds(this.#options.folders, own?.map((path) => ({ path, needsFiles: true })) ?? this.#binds);
  }

  /**
   * Begins to watch. Only a container that has passed `check` makes an empty folder the right one.
   */
  begin(): void {
    this.stop();
    this.#watching = new AbortController();
    void this.#watch(this.#watching.signal);
  }

  stop(): void {
    this.#watching?.abort();
    this.#watching = undefined;
  }

  /** Looks for the last time, once the container has ended. Never fails. */
  async finish(): Promise<void> {
    const wasWatching = this.#watching !== undefined && this.#binds.length > 0;
    this.stop();
    if (!wasWatching) return;
    this.#owedLooks.clear();
    const late = () => new ClusterError('deadline', 'looking at the binds');
    const filled = await deadline(this.#options.clock, lastLookMs, this.#look(), late).catch(() => undefined);
    if (filled !== undefined) this.#options.observed(filled);
  }

  async #watch(signal: AbortSignal): Promise<void> {
    for (let pauseMs = firstLookMs; this.#binds.length > 0; pauseMs = Math.min(2 * pauseMs, lookMsMax)) {
      const filled = await this.#look();
      if (signal.aborted) return;
      this.#options.observed(filled);
      await sleep(this.#options.clock, pauseMs, signal).catch(() => {});
      if (signal.aborted) return;
    }
  }

  async #look(): Promise<readonly string[]> {
    const { folders, filled } = this.#options;
    const found: string[] = [];
    for (const { path, needsFiles } of this.#binds) {
      const had = filled()?.includes(path) ?? needsFiles === true;
      // A file server that does not answer has lost nothing.
      const has = (await folders?.hasBindFiles?.(path).catch(() => had)) ?? had;
      if (!has && (had || this.#owedLooks.has(path))) this.#owedLooks.set(path, refillLooks);
      const owed = this.#owedLooks.get(path) ?? 0;
      if (has && owed > 1) this.#owedLooks.set(path, owed - 1);
      else if (has) found.push(path);
    }
    return found;
  }
}
