/**
 * Adds the largest volumes to the reports of disks that lack room. Measuring reads every file's
 * inode, so it happens only while there is such a report, and then rarely.
 */
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { messageOf } from '../../../lib/errors.ts';
import { Listeners } from '../../../lib/listeners.ts';
import type { Log } from '../../../lib/log.ts';
import { Loop } from '../../../lib/loop.ts';
import type { NetworkProblem, VolumeSize } from '../../../model/node.ts';
import type { NodeVolumes, ProblemSource } from '../../executor/port.ts';

export interface FullDisksOptions {
  /** The sources whose reports this passes on. */
  readonly sources: readonly ProblemSource[];
  readonly volumes: Pick<NodeVolumes, 'findLargest'> | undefined;
  readonly clock: Clock;
  readonly log: Log;
}

/** The least time between two measurements of a disk. */
const restMs = 15 * 60_000;

export class FullDisks implements ProblemSource {
  readonly #options: FullDisksOptions;
  readonly #handlers = new Listeners();
  readonly onProblems = this.#handlers.add;
  readonly #loop: Loop;
  /** The last measurement of each disk, by its path. */
  readonly #largest = new Map<string, readonly VolumeSize[]>();
  /** The disks that are not measured now, each with the timer that ends its rest. */
  readonly #resting = new Map<string, Cancel>();

  constructor(options: FullDisksOptions) {
    this.#options = options;
    const failed = (error: unknown): void => options.log.warn('measuring the volumes', { reason: messageOf(error) });
    this.#loop = new Loop(options.clock, () => this.#measure(), failed);
    for (const source of options.sources)
      source.onProblems(() => {
        this.#handlers.emit();
        if (options.volumes?.findLargest !== undefined) this.#loop.trigger();
      });
  }

  /** Stops measuring. Does not wait for a measurement under way, whose disk may hang. */
  stop(): void {
    void this.#loop.stop();
    for (const cancel of this.#resting.values()) cancel();
  }

  problems(): readonly NetworkProblem[] {
    return this.#options.sources
      .flatMap((source) => source.problems())
      .map(({ disk, ...report }) =>
        disk ? { ...report, disk: { ...disk, ...defined({ volumes: this.#largest.get(disk.path) }) } } : report,
      );
  }

  async #measure(): Promise<void> {
    const { volumes, clock } = this.#options;
    const paths = new Set(this.problems().flatMap(({ disk }) => disk?.path ?? []));
    for (const path of this.#largest.keys())
      if (!paths.has(path) && !this.#resting.has(path)) this.#largest.delete(path);
    const path = [...paths].find((one) => !this.#resting.has(one));
    if (path === undefined) return;
    const endRest = (): void => {
      this.#resting.delete(path);
      this.#loop.trigger();
    };
    this.#resting.set(path, clock.timer(restMs, endRest));
    this.#loop.trigger(); // for the next disk
    this.#largest.set(path, (await volumes?.findLargest?.(path)) ?? []);
    this.#handlers.emit();
  }
}
