/**
 * Keeps images from filling this node's disk, and warns when it fills all the same. It removes an
 * image only if no task of this node has it and the leader has just confirmed that no service needs
 * it. Without a leader it removes nothing. It never removes an imported image by itself.
 */

import { imageNameOf } from '../../images/needed.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { sameSpec } from '../../model/equal.ts';
import { type DiskRoom, freePercent, fullBelowPercent, shortBelowPercent } from '../../model/images/blob-store.ts';
import type { AgentMessage, AssignedTask } from '../../model/messages/assignment.ts';
import { type ImageFacts, type ImageInventory, imagesMax } from '../../model/messages/image.ts';
import type { ImageQuestion } from '../../model/messages/node-request.ts';
import type { NetworkProblem } from '../../model/objects.ts';
import type { DiskSpace, NodeImages, ProblemSource } from '../executor/port.ts';

export interface ImageCollectorOptions {
  readonly images: NodeImages;
  /** The tasks of this node. Ended tasks count too, because their containers keep the layers. */
  readonly tasks: { list(): readonly { readonly task: Pick<AssignedTask, 'spec'> }[] };
  readonly clock: Clock;
  readonly log: Log;
  readonly send: (message: AgentMessage) => boolean;
}

/** The time between checks of the disks. The kernel has no event for a disk that fills. */
const diskCheckMs = 60_000;
const ageCheckMs = 3600_000;
const unusedMsMax = 7 * 24 * 3600_000;

export class ImageCollector implements ProblemSource {
  readonly #options: ImageCollectorOptions;
  readonly #queue = new SerialQueue();
  #ageCheckAt = 0;
  #disks: readonly DiskSpace[] = [];
  #warnings: readonly NetworkProblem[] = [];
  #changed = () => {};
  /** Cancels the next check. Undefined while the collector is stopped. */
  #cancel: Cancel | undefined;

  constructor(options: ImageCollectorOptions) {
    this.#options = options;
  }

  /** Checks now, and every minute from then on. Call it whenever a session opens. */
  start(): void {
    this.#cancel?.();
    this.#cancel = this.#options.clock.timer(diskCheckMs, () => this.start());
    if (this.#queue.size === 0) this.#inBackground(() => this.#propose());
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  problems(): readonly NetworkProblem[] {
    return this.#warnings;
  }

  /** Returns the room on the fullest disk, as of the last check. */
  fullestDisk(): DiskRoom | undefined {
    const [disk] = this.#disks.toSorted((a, b) => freePercent(a) - freePercent(b));
    return disk && { freeBytes: disk.freeBytes, totalBytes: disk.totalBytes };
  }

  onProblems(handle: () => void): void {
    this.#changed = handle;
  }

  /**
   * Removes images that the leader has confirmed as unneeded: the old ones, and more while space is
   * short.
   */
  collect(unneeded: readonly string[]): void {
    this.#inBackground(async () => {
      const stored = new Map((await this.#options.images.list()).map(({ name, usedAt }) => [name, usedAt]));
      for (const name of unneeded) {
        const usedAt = stored.get(name);
        if (usedAt === undefined || this.#cancel === undefined) continue;
        if (this.#isOld(usedAt) || (await this.#checkDisks()) === 'short') await this.#remove(name);
      }
      await this.#checkDisks();
    });
  }

  /**
   * Answers a manager's question: lists the images of this node, or removes some and returns those
   * with the bytes that this freed.
   */
  async answer(question: ImageQuestion): Promise<ImageInventory> {
    const { images } = this.#options;
    if (question.kind === 'listImages') return images.measure();
    return this.#queue.run(async () => {
      const asked = (await images.measure()).images.filter(({ name }) => question.names.includes(name));
      const digests = asked.map(({ digest }) => digest);
      const removed: ImageFacts[] = [];
      const totalBytes = await images.measureFreed(digests, async () => {
        for (const image of asked) if (await this.#remove(image.name)) removed.push(image);
      });
      await this.#checkDisks();
      return { images: removed, totalBytes };
    });
  }

  #inBackground(work: () => Promise<void>): void {
    this.#queue.run(work).catch((error) => this.#options.log.warn('collecting images', { reason: messageOf(error) }));
  }

  /** Sends the leader the images that may go, the least recently used first. */
  async #propose(): Promise<void> {
    const { images, clock, send } = this.#options;
    const isShort = (await this.#checkDisks()) === 'short';
    const isDue = clock.monotonic() >= this.#ageCheckAt;
    if (!isShort && !isDue) return;
    const pulled = (await images.list()).flatMap(({ name, usedAt }) => (usedAt === undefined ? [] : { name, usedAt }));
    const used = this.#used();
    const names = pulled
      .filter(({ name, usedAt }) => !used.has(name) && (isShort || this.#isOld(usedAt)))
      .sort((one, other) => one.usedAt - other.usedAt)
      .map(({ name }) => name);
    if (names.length > 0) send({ kind: 'unusedImages', names: names.slice(0, imagesMax) });
    if (!isDue) return;
    this.#ageCheckAt = clock.monotonic() + ageCheckMs;
    for (const { name } of pulled) if (used.has(name)) await images.markUsed(name);
  }

  #used(): ReadonlySet<string> {
    return new Set(this.#options.tasks.list().map(({ task }) => imageNameOf(task.spec)));
  }

  #isOld(usedAt: number): boolean {
    return this.#options.clock.now() - usedAt >= unusedMsMax;
  }

  /**
   * Removes an image, unless a task has it. Returns whether it did. No `await` may come between the
   * check and the removal.
   */
  async #remove(name: string): Promise<boolean> {
    if (this.#used().has(name)) return false;
    await this.#options.images.remove(name);
    this.#options.log.info('removed an image that no service needs', { image: name });
    return true;
  }

  /** Updates the warnings, and says how much space is left for images. */
  async #checkDisks(): Promise<'short' | 'enough'> {
    const disks = await this.#options.images.disks();
    this.#disks = disks;
    const warnings = disks.filter((disk) => freePercent(disk) < fullBelowPercent).map(lowDiskWarning);
    if (!sameSpec(warnings, this.#warnings)) {
      this.#warnings = warnings;
      for (const { message } of warnings) this.#options.log.warn(message);
      this.#changed();
    }
    return disks.some((disk) => disk.hasImages && freePercent(disk) < shortBelowPercent) ? 'short' : 'enough';
  }
}

/**
 * Words the warning of a full disk. It uses whole percent, because each new text is a write to the
 * store.
 */
function lowDiskWarning({ path, freeBytes, totalBytes, hasImages }: DiskSpace): NetworkProblem {
  const percent = Math.floor((100 * (totalBytes - freeBytes)) / totalBytes);
  const message = `the disk of ${path} is ${percent}% full, and tasks fail when it is full`;
  return { kind: 'disk', message, disk: { path, hasImages } };
}
