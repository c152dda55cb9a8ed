import type { Cancel, Clock } from '../../src/lib/clock.ts';

export interface ProcessClockOptions {
  /** The host's wall clock is wrong by this much, ms. */
  readonly skewMs: number;
}

/**
 * The clock of one simulated process, through which all its events pass. After `kill` none runs.
 * While the process is frozen (stopped, or its machine paused), events are queued.
 */
export class ProcessClock implements Clock {
  /** Where the process runs. */
  readonly host: string;
  /** Resolves when the process is dead. */
  readonly killed: Promise<void>;
  readonly #world: Clock;
  #skewMs: number;
  #alive = true;
  #tellKilled = () => {};
  /** What waits for the end of the freeze, in order. */
  #waiting: (() => void)[] | undefined;
  #isThawing = false;
  #thawedAt: number | undefined;
  #partner: () => ProcessClock | undefined = () => undefined;

  constructor(world: Clock, host: string, { skewMs }: ProcessClockOptions = { skewMs: 0 }) {
    this.host = host;
    this.#world = world;
    this.#skewMs = skewMs;
    this.killed = new Promise((resolve) => {
      this.#tellKilled = resolve;
    });
  }

  get alive(): boolean {
    return this.#alive;
  }

  /** The timers that fire now may have been due long ago. */
  get hasJustThawed(): boolean {
    return this.#thawedAt === this.monotonic();
  }

  get frozen(): boolean {
    return this.#waiting !== undefined;
  }

  kill(): void {
    this.#alive = false;
    this.#waiting = undefined;
    this.#tellKilled();
  }

  /** For two parts of one process: `partner` freezes and thaws with this one. */
  tieTo(partner: () => ProcessClock | undefined): void {
    this.#partner = partner;
  }

  freeze(): void {
    if (!this.#alive || this.frozen) return;
    this.#waiting = [];
    this.#partner()?.freeze();
  }

  /** Runs the queued events in order, one per turn, before any new event. */
  thaw(): void {
    if (this.#isThawing) return;
    this.#isThawing = true;
    this.#thawedAt = this.monotonic();
    this.#partner()?.thaw();
    this.#runWaiting();
  }

  #runWaiting(): void {
    const run = this.#waiting?.shift();
    if (run === undefined) {
      this.#waiting = undefined;
      this.#isThawing = false;
      return;
    }
    run();
    this.#world.defer(() => this.#runWaiting());
  }

  /** Delivers an external event to the process. */
  enter(run: () => void): void {
    if (!this.#alive) return;
    if (this.#waiting === undefined) run();
    else this.#waiting.push(run);
  }

  get skewMs(): number {
    return this.#skewMs;
  }

  /** Steps the wall clock. */
  set(skewMs: number): void {
    this.#skewMs = skewMs;
  }

  now(): number {
    return this.#world.now() + this.#skewMs;
  }

  monotonic(): number {
    return this.#world.monotonic();
  }

  timer(delayMs: number, run: () => void): Cancel {
    if (!this.#alive) return () => {};
    let cancelled = false;
    const cancel = this.#world.timer(delayMs, () => this.enter(() => !cancelled && run()));
    return () => {
      cancelled = true;
      cancel();
    };
  }

  defer(run: () => void): void {
    if (this.#alive) this.#world.defer(() => this.enter(run));
  }

  /**
   * A call to the world outside the process: it happens, but a process that died meanwhile never
   * learns the outcome.
   */
  outside<T>(work: () => Promise<T>): Promise<T> {
    if (!this.#alive) return new Promise(() => {});
    return new Promise((resolve, reject) => {
      work().then(
        (value) => this.enter(() => resolve(value)),
        (error) => this.enter(() => reject(error)),
      );
    });
  }
}
