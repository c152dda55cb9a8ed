/**
 * Ends the locks whose restore or import is gone. A task that reached the node in the middle of a
 * swap would be rejected there, so the node has to say first that it has taken or dropped the
 * files.
 */

import { abortable } from '../../lib/abortable.ts';
import type { NodeReply, NodeRequest } from '../../model/messages/node-request.ts';
import type { VolumeLock } from '../../model/volumes/volume-lock.ts';
import { listLocks } from '../../volumes/operations.ts';
import { CommitLoop, type CommitLoopOptions } from '../store/commit-loop.ts';
import { endLock } from '../writes/volume-locks.ts';

export interface VolumeLockLoopOptions extends Pick<CommitLoopOptions, 'store' | 'clock' | 'log'> {
  readonly ask: (nodeId: string, request: NodeRequest) => Promise<NodeReply | undefined>;
}

const lookMs = { abandoned: 250, other: 5_000 };
/**
 * How long an import's lock may be idle. Any manager may run an import, and may die. An import that
 * is alive adopts the files within this time.
 */
const importIdleMs = 45_000;
/**
 * How long a lock waits for a node that is up, but does not answer. After this time, only the
 * node's own lock guards the files.
 */
const silenceLimitMs = 10 * 60_000;

export class VolumeLockLoop extends CommitLoop {
  readonly #options: VolumeLockLoopOptions;
  /** By lock: when its node was last known to be at work, by the monotonic clock. */
  readonly #busyAt = new Map<string, number>();
  readonly #stopped = new AbortController();

  constructor(options: VolumeLockLoopOptions) {
    super({
      ...options,
      name: 'locks',
      doing: 'ending locks of volumes',
      record: (events) => listLocks(options.store.view).length > 0 && events.some(({ table }) => table === 'cluster'),
      run: () => this.#run(),
    });
    this.#options = options;
  }

  /**
   * Stops the loop without waiting for replies: a node that does not answer must not keep this
   * manager from resigning.
   */
  override stop(): Promise<void> {
    this.#stopped.abort();
    return super.stop();
  }

  async #run(): Promise<void> {
    const { store, clock } = this.#options;
    // A restore's lock is watched only once it is abandoned: the leader's own restore ends its
    // lock, or abandons it.
    const watched = () => listLocks(store.view).filter(({ by, isAbandoned }) => isAbandoned || by === 'import');
    await Promise.all(
      watched().map(async (lock) => {
        if ((await this.#isOver(lock)) && !this.isStopped) await store.transact((tx) => endLock(tx, lock.id));
      }),
    );
    const left = watched();
    for (const id of this.#busyAt.keys()) if (!left.some((lock) => lock.id === id)) this.#busyAt.delete(id);
    const afterMs = left.some(({ isAbandoned }) => isAbandoned) ? lookMs.abandoned : lookMs.other;
    this.wakeAt(left.length === 0 ? undefined : clock.now() + afterMs);
  }

  /** Asks the lock's node, and returns whether the lock may end. */
  async #isOver({ id, volume, to, isAbandoned }: VolumeLock): Promise<boolean> {
    const { store, clock, ask } = this.#options;
    const state = store.view.get('node', to)?.status.state ?? 'down';
    // Nobody adopts what a node that is down may have unpacked, and the node's own tasks wait for
    // it in any case.
    if (state === 'down') return true;
    const request = { kind: 'listVolumes', withSizes: false, name: volume } as const;
    const reply = state === 'ready' ? abortable(ask(to, request), this.#stopped.signal) : undefined;
    const volumes = (await reply?.catch(() => undefined))?.volumes;
    const isBusy = volumes?.some(({ name, isArriving }) => name === volume && isArriving) === true;
    if (isBusy || !this.#busyAt.has(id)) this.#busyAt.set(id, clock.monotonic());
    const idleMs = clock.monotonic() - (this.#busyAt.get(id) ?? 0);
    // A node that does not answer may still be unpacking.
    if (volumes === undefined) return idleMs >= silenceLimitMs;
    // An import that is alive needs time to begin, and to adopt its files.
    return !isBusy && (isAbandoned === true || idleMs >= importIdleMs);
  }
}
