/**
 * Reports that this node cannot start tasks, which its heartbeat does not show. The scheduler then
 * prefers every other node. Nothing here stops or refuses a task.
 */
import type { Cancel, Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { freePercent, fullBelowPercent } from '../../model/images/blob-store.ts';
import type { NetworkProblem } from '../../model/objects.ts';
import type { DiskStock, ProblemSource, StartProbes } from '../executor/port.ts';

export interface FitnessOptions {
  readonly probes: StartProbes;
  readonly clock: Clock;
  readonly log: Log;
}

const tickMs = 10_000;
/**
 * The ticks that may pass without an answer: containerd may restart, and a busy disk syncs slowly.
 * Ticks count instead of time, so that a pause of the whole host counts once.
 */
const missesMax = { runtime: 3, disk: 6 };
/** The fewest free inodes that a disk needs. Even a small image has hundreds of files. */
const neededInodes = 1000;

export class Fitness implements ProblemSource {
  readonly #options: FitnessOptions;
  /** Runs one check at a time, since each call to a disk that hangs keeps a thread. */
  readonly #loop: Loop;
  /** What the last check waits for, or has failed at. */
  #awaited: keyof typeof missesMax | undefined;
  readonly #misses = { runtime: 0, disk: 0 };
  #disks: readonly DiskStock[] = [];
  /** The folder whose write has not succeeded. */
  #unwritten: string | undefined;
  /** The last pull found no room, and a disk with images has been nearly full since. */
  #hasRefusedPull = false;
  #problem: NetworkProblem | undefined;
  #changed = () => {};
  /** Cancels the next tick. Undefined while the checks are stopped. */
  #cancel: Cancel | undefined;

  constructor(options: FitnessOptions) {
    this.#options = options;
    const failed = (error: unknown) => options.log.debug('checking this node', { reason: messageOf(error) });
    this.#loop = new Loop(options.clock, () => this.#check(), failed);
  }

  start(): void {
    this.#options.probes.onPull((hadRoom) => {
      if (hadRoom && !this.#hasRefusedPull) return;
      this.#hasRefusedPull = !hadRoom;
      this.#loop.trigger();
    });
    this.#tick();
  }

  /** Stops the checks. Does not wait for a check under way, which may hang. */
  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    void this.#loop.stop();
  }

  problems(): readonly NetworkProblem[] {
    return this.#problem === undefined ? [] : [this.#problem];
  }

  onProblems(handle: () => void): void {
    this.#changed = handle;
  }

  #tick(): void {
    this.#cancel = this.#options.clock.timer(tickMs, () => this.#tick());
    if (this.#awaited !== undefined) this.#misses[this.#awaited] += 1;
    this.#report();
    this.#loop.trigger();
  }

  async #check(): Promise<void> {
    const { probes } = this.#options;
    this.#awaited = 'runtime';
    await probes.askRuntime();
    this.#misses.runtime = 0;
    this.#awaited = 'disk';
    this.#disks = await probes.measureDisks();
    this.#hasRefusedPull &&= this.#disks.some(isFullImageDisk);
    this.#report();
    for (const { path } of this.#disks) {
      this.#unwritten = path;
      await probes.touchDisk(path);
    }
    this.#misses.disk = 0;
    this.#awaited = undefined;
    this.#unwritten = undefined;
    this.#report();
  }

  #report(): void {
    const problem = this.#findProblem();
    if (this.#cancel === undefined || problem?.message === this.#problem?.message) return;
    this.#problem = problem;
    if (problem === undefined) this.#options.log.info('this node can start tasks again');
    else this.#options.log.warn(`this node: ${problem.message}`);
    this.#changed();
  }

  /**
   * Returns why this node cannot start tasks, if there is a reason. The texts have no figure that
   * changes, because each new text is a write to the store.
   */
  #findProblem(): NetworkProblem | undefined {
    if (this.#misses.runtime > missesMax.runtime)
      return unfit('runtime', 'containerd does not answer (see "journalctl -u containerd")');
    if (this.#misses.disk > missesMax.disk)
      return unfit('disk', `the disk of ${this.#unwritten ?? 'its data or images'} hangs or takes no writes`);
    for (const disk of this.#disks) {
      const shortage = findShortage(disk, this.#hasRefusedPull);
      const { path, hasImages } = disk;
      if (shortage !== undefined) return { ...unfit('room', shortage), disk: { path, hasImages } };
    }
    return undefined;
  }
}

function findShortage(disk: DiskStock, hasRefusedPull: boolean): string | undefined {
  const { path, freeBytes, neededBytes, freeInodes } = disk;
  if (freeBytes < neededBytes) return `less than ${neededBytes / 1e6} MB are free on the disk of ${path}`;
  if (freeInodes < neededInodes) return `too many files are on the disk of ${path} (see "df -i")`;
  // A refused pull counts too: pulls stop short of the reserve, so a disk that they fill never gets
  // below it.
  return hasRefusedPull && isFullImageDisk(disk) ? `the last pull found no room on the disk of ${path}` : undefined;
}

function isFullImageDisk(disk: DiskStock): boolean {
  return disk.hasImages && freePercent(disk) < fullBelowPercent;
}

function unfit(lacks: NonNullable<NetworkProblem['lacks']>, why: string): NetworkProblem {
  return { kind: 'unfit', lacks, message: `it cannot start tasks, and gets only those that fit nowhere else: ${why}` };
}
