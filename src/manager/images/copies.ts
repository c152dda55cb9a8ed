/**
 * Makes this manager's copies of images match the store, and reports which pushed images the
 * manager has. A copy's owner in the blob store is the image's digest. After a start, every copy is
 * checked again.
 */

import { pinnedDigest, pulledImages } from '../../images/cluster-images.ts';
import { Backoff } from '../../lib/backoff.ts';
import { isKind, messageOf } from '../../lib/errors.ts';
import { Loop } from '../../lib/loop.ts';
import { Semaphore } from '../../lib/semaphore.ts';
import { SerialQueues } from '../../lib/serial-queue.ts';
import { isDigest } from '../../model/images/blob-store.ts';
import { covers, type ImageSummary } from '../../model/images/image.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { cleanUp } from './cleanup.ts';
import { contentsOf, unlessIncomplete } from './contents.ts';
import type { ImagesOptions } from './context.ts';
import { architecturesOf, ImageCopying } from './copy.ts';

interface Copy {
  /**
   * The platforms or architectures that the copy should have. A change makes the copy due again.
   */
  readonly goal: string;
  readonly backoff: Backoff;
  readonly cancel: AbortController;
  state: 'waiting' | 'copying' | 'whole';
  /** Whether a blob may have gone since the last try began. */
  isDoubted?: boolean;
  /** When the next try is due, by the monotonic clock. */
  dueAt: number;
  /** The reason of the last failure, so that the log warns of each reason once. */
  warned?: string;
}

const checkMs = 60_000;
/**
 * How long the copying of a pulled image waits, so that it does not slow the start of the image's
 * tasks.
 */
const settleMs = 3_000;
const retryMs = { firstMs: 1_000, maxMs: 600_000 };

export class Copies {
  readonly #options: ImagesOptions;
  readonly #loop: Loop;
  readonly #copies = new Map<string, Copy>();
  /** What the disk had of each image at the last look. Undefined: no platform was whole. */
  readonly #found = new Map<string, ImageSummary | undefined>();
  /**
   * Pushed and pulled images have separate limits, so that a push never waits for a pulled image.
   */
  readonly #turns = { pushed: new Semaphore(4), pulled: new Semaphore(1) };
  readonly #copying = new SerialQueues<string>();
  /**
   * Serializes the work on each image's pins, so that they are not released between the pinning of
   * a push and its record in the store.
   */
  readonly #owning = new SerialQueues<string>();
  #alarm: { readonly at: number; readonly cancel: () => void } | undefined;
  /** Undefined while the copying is stopped. */
  #unsubscribe: (() => void) | undefined;

  /** `expire` runs at least once a minute, with the owners that are on the disk. */
  constructor(options: ImagesOptions, expire: (owners: readonly string[]) => Promise<void>) {
    this.#options = options;
    const run = async () => {
      this.#wakeIn(checkMs);
      await this.#reconcile(expire);
      if (this.#unsubscribe !== undefined && options.consensus.isLeader()) await cleanUp(options);
    };
    this.#loop = new Loop(options.clock, run, (error) => {
      options.log.debug('keeping copies of images', { reason: messageOf(error) });
      this.#wakeIn(settleMs);
    });
  }

  start(): void {
    this.#unsubscribe = this.#options.store.subscribe(({ events }) => {
      for (const event of events) this.#note(event);
    });
    this.#loop.trigger();
  }

  /**
   * Stops the copying without waiting for it: a disk or a leader that hangs must not delay the
   * manager's end.
   */
  stop(): void {
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
    this.#alarm?.cancel();
    void this.#loop.stop();
    for (const { cancel } of this.#copies.values()) cancel.abort();
  }

  has(digest: string): boolean {
    return this.#found.get(digest) !== undefined;
  }

  list(): readonly ImageSummary[] {
    return [...this.#found.values()].filter((summary) => summary !== undefined);
  }

  /** Runs the end of a push, which pins the image and records it. */
  async receive(id: string, work: () => Promise<void>): Promise<void> {
    await this.#owning.run(id, async () => {
      this.#forget(id);
      await work().finally(() => this.#forget(id));
    });
    this.#loop.trigger();
  }

  /**
   * Checks copies again soon, and fetches what they lack: all copies, or just the copy `only` if it
   * counts as whole.
   */
  doubt(only?: string): void {
    for (const [id, copy] of this.#copies) {
      if (only !== undefined && (id !== only || copy.state !== 'whole')) continue;
      copy.isDoubted = true;
      if (copy.state === 'whole') copy.state = 'waiting';
      this.#retryIn(id, settleMs);
    }
  }

  #note({ table, before, after }: ChangeEvent): void {
    if (table === 'image') {
      const hasNews =
        after?.pushedAt !== before?.pushedAt || after?.holders.some((id) => !before?.holders.includes(id));
      if (hasNews === true) this.#retryIn(after?.id, 0);
      this.#loop.trigger();
    } else if (table === 'service') {
      if (after?.spec !== before?.spec) this.#wakeIn(settleMs);
    } else if (table === 'cluster') {
      if (before === undefined) this.#wakeIn(settleMs); // the disk may have an earlier cluster's copies
    } else if (table === 'task') {
      const hasStarted = after?.status.state === TaskState.running && before?.status.state !== TaskState.running;
      if (hasStarted) this.#retryIn(pinnedDigest(after.spec.ContainerSpec.Image), settleMs);
    } else if (table === 'node' && after?.status.state === 'ready' && before?.status.state !== 'ready') {
      for (const id of this.#copies.keys()) this.#retryIn(id, settleMs);
    }
  }

  /** Brings the next try of an incomplete copy forward, because there may be a new source. */
  #retryIn(id: string | undefined, delayMs: number): void {
    const copy = this.#copies.get(id ?? '');
    if (copy === undefined || copy.state === 'whole') return;
    copy.dueAt = Math.min(copy.dueAt, this.#options.clock.monotonic() + delayMs);
    this.#wakeIn(delayMs);
  }

  #wakeIn(delayMs: number): void {
    const { clock } = this.#options;
    const at = clock.monotonic() + delayMs;
    if (this.#unsubscribe === undefined || (this.#alarm !== undefined && this.#alarm.at <= at)) return;
    this.#alarm?.cancel();
    const ring = () => {
      this.#alarm = undefined;
      this.#loop.trigger();
    };
    this.#alarm = { at, cancel: clock.timer(delayMs, ring) };
  }

  async #reconcile(expire: (owners: readonly string[]) => Promise<void>): Promise<void> {
    const { blobs, clock } = this.#options;
    const present = this.list();
    const owners = new Set(await blobs.owners());
    if (this.#unsubscribe === undefined) return;
    for (const { id } of present) if (!owners.has(id)) this.#forget(id);
    const goals = this.#goals();
    for (const [id, { goal }] of this.#copies) if (goals.get(id) !== goal) this.#forget(id);
    for (const [id, goal] of goals) {
      const copy = this.#copies.getOrInsertComputed(id, () => newCopy(goal));
      if (copy.state !== 'waiting') continue;
      if (copy.dueAt <= clock.monotonic()) void this.#complete(id, copy);
      else this.#wakeIn(copy.dueAt - clock.monotonic());
    }
    await expire([...owners]); // first, because the rest needs a quorum
    await this.#report();
    await this.release([...owners].filter((owner) => isDigest(owner) && !goals.has(owner)));
  }

  #goals(): ReadonlyMap<string, string> {
    const { view } = this.#options.store;
    const architectures = architecturesOf(view).join();
    const goals = new Map([...pulledImages(view).keys()].map((id) => [id, architectures]));
    for (const { id, platforms } of view.list('image')) goals.set(id, platforms.map(({ digest }) => digest).join());
    return goals;
  }

  #forget(id: string): void {
    this.#copies.get(id)?.cancel.abort();
    this.#copies.delete(id);
    this.#found.delete(id);
  }

  async #complete(id: string, copy: Copy): Promise<void> {
    const { store, blobs, clock, log } = this.#options;
    const { signal } = copy.cancel;
    const origin = store.view.get('image', id) === undefined ? 'pulled' : 'pushed';
    const look = async () => {
      const contents = await contentsOf(blobs, id).catch(unlessIncomplete);
      signal.throwIfAborted();
      // The node's own image may have blobs that the copy did not ask for.
      if (contents !== undefined) await blobs.pin(id, [...contents.parts.keys()]);
      if (!signal.aborted) this.#found.set(id, contents?.summary);
    };
    const work = () => new ImageCopying(this.#options, id, copy.backoff.failures, signal).run().finally(look);
    copy.state = 'copying';
    copy.isDoubted = false;
    copy.dueAt = Number.POSITIVE_INFINITY;
    try {
      await this.#copying.run(id, () => this.#turns[origin].run(work, signal));
      copy.state = copy.isDoubted ? 'waiting' : 'whole';
    } catch (error) {
      if (signal.aborted) return;
      // No node has a pulled image before its first task.
      const isExpected = origin === 'pulled' && isKind(error, 'not_found');
      const level = isExpected || copy.warned === messageOf(error) ? 'debug' : 'warn';
      copy.warned = messageOf(error);
      log[level]('this manager has no copy of an image', { image: id, reason: copy.warned });
      copy.state = 'waiting';
      copy.dueAt = Math.min(copy.dueAt, clock.monotonic() + copy.backoff.nextMs());
    }
    this.#wakeIn(origin === 'pushed' ? 0 : settleMs);
  }

  async #report(): Promise<void> {
    const { store, nodeId, call } = this.#options;
    const copies = [...store.view.list('image')].flatMap((image) => {
      const { id, holders } = image;
      const platforms = this.#found.get(id)?.platforms ?? [];
      return this.#found.has(id) && covers({ platforms }, image) !== holders.includes(nodeId) ? { id, platforms } : [];
    });
    if (copies.length > 0) await call('image.report', { nodeId, copies });
  }

  /**
   * Frees those of the copies that are not needed. The store first catches up, because a store that
   * lags, or is empty, cannot tell which copies are needed.
   */
  async release(ids: readonly string[]): Promise<void> {
    const { consensus, store, blobs } = this.#options;
    if (ids.length === 0) return;
    await consensus.readBarrier();
    for (const id of ids) {
      await this.#owning.run(id, async () => {
        if (this.#unsubscribe === undefined || store.view.cluster() === undefined || this.#goals().has(id)) return;
        await blobs.release(id);
      });
    }
  }
}

function newCopy(goal: string): Copy {
  return { goal, backoff: new Backoff(retryMs), cancel: new AbortController(), state: 'waiting', dueAt: 0 };
}
