/**
 * The last 15 minutes of what this host and its tasks used, see `model/messages/usage.ts`. An ended
 * task stays until its last sample is that old, so the history of a service spans its updates.
 */

import { type Cancel, type Clock, sleep } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { Pace } from '../../lib/pace.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import {
  addHistories,
  addUsage,
  type NodeUsage,
  noUsage,
  type Throttling,
  type UsageQuery,
  type UsageRates,
  usageStepMs,
  usageStepsMax,
  usageTasksMax,
} from '../../model/messages/usage.ts';
import type { Counters, Meter } from '../executor/port.ts';

type RunningTask = Pick<AssignedTask, 'id' | 'serviceId'>;

export interface UsageHistoryOptions {
  readonly meter: Meter;
  readonly clock: Clock;
  readonly running: () => readonly RunningTask[];
  readonly disk?: () => UsageRates['disk'];
}

/** A rate takes two readings. A client waits this long for the first rate of a new task. */
const firstRateMs = 250;
/** Reading the files of a container costs as much as this many steps of a `Pace`. */
const readingSteps = 50;

export class UsageHistory {
  readonly #options: UsageHistoryOptions;
  readonly #host = new Series();
  /** By task, the least recently read first. */
  readonly #tasks = new Map<string, { readonly serviceId: string; readonly series: Series }>();
  /** Serialises samples and queries, so that no client sees a step with half of its tasks. */
  readonly #queue = new SerialQueue();
  #step = 0;
  #cancel: Cancel = () => {};

  constructor(options: UsageHistoryOptions) {
    this.#options = options;
  }

  start(): void {
    this.#cancel = this.#options.clock.timer(usageStepMs, () => this.start());
    void this.#queue.run(() => {
      this.#step += 1;
      return this.#sample();
    });
  }

  stop(): void {
    this.#cancel();
  }

  query(query: UsageQuery): Promise<NodeUsage> {
    return this.#queue.run(async () => {
      await this.#sample();
      const isNew = (series: Series) => series.step === this.#step && series.at(this.#step) === null;
      if (isNew(this.#host) || [...this.#tasks.values()].some(({ series }) => isNew(series))) {
        await sleep(this.#options.clock, firstRateMs);
        await this.#sample();
      }
      return this.#select(query);
    });
  }

  /** Reads the counters of everything that has no sample of this step. */
  async #sample(): Promise<void> {
    const { meter, clock, running } = this.#options;
    await new Pace(clock).each(running(), (task) => this.#sampleTask(task), readingSteps);
    if (this.#host.at(this.#step) === null)
      this.#host.add(this.#step, clock.monotonic(), { ...meter.host(), receivedBytes: 0, sentBytes: 0 });
    for (const [id, { series }] of this.#tasks) {
      if (this.#tasks.size <= usageTasksMax && this.#step - series.step < usageStepsMax) break;
      this.#tasks.delete(id);
    }
  }

  #sampleTask({ id, serviceId }: RunningTask): void {
    const { meter, clock } = this.#options;
    const known = this.#tasks.get(id) ?? { serviceId, series: new Series() };
    if (known.series.at(this.#step) !== null) return;
    const counters = meter.task(id);
    if (counters === undefined) return;
    known.series.add(this.#step, clock.monotonic(), counters);
    this.#tasks.delete(id);
    this.#tasks.set(id, known);
  }

  #select({ serviceId, taskId, history }: UsageQuery): NodeUsage {
    const selected = [...this.#tasks].filter(
      ([id, task]) => id === (taskId ?? id) && task.serviceId === (serviceId ?? task.serviceId),
    );
    const running = new Set(this.#options.running().map(({ id }) => id));
    const tasks: Record<string, UsageRates> = {};
    for (const [id, { series }] of selected) {
      const rates = series.at(this.#step);
      if (rates !== null && running.has(id)) tasks[id] = rates;
    }
    const host = { ...(this.#hostAt(this.#step) ?? noUsage), ...defined({ disk: this.#options.disk?.() }) };
    const now = { host, tasks };
    if (!history) return { ...now, history: [] };
    const steps = Array.from({ length: usageStepsMax }, (_, age) => this.#step - age);
    if ((serviceId ?? taskId) === undefined) return { ...now, history: steps.map((step) => this.#hostAt(step)) };
    return { ...now, history: addHistories(selected.map(([, { series }]) => steps.map((step) => series.at(step)))) };
  }

  /**
   * Returns the host's usage at a step. Its traffic is the sum of the tasks', because the host's
   * own interfaces would count a packet once for each bridge and tunnel on its way.
   */
  #hostAt(step: number): UsageRates | null {
    const host = this.#host.at(step);
    if (host === null) return null;
    let sum = noUsage;
    for (const { series } of this.#tasks.values()) sum = addUsage(sum, series.at(step) ?? noUsage);
    return { ...sum, cpus: host.cpus, memoryBytes: host.memoryBytes };
  }
}

/** The cells of one sample: the step, and the five rates. */
const rowLength = 6;

/** A ring of samples in 4.3 kB, which the garbage collector does not walk. */
class Series {
  /** The step of the last reading. */
  step = 0;
  readonly #rows = new Float64Array(usageStepsMax * rowLength);
  #last: { readonly timeMs: number; readonly counters: Counters } | undefined;

  add(step: number, timeMs: number, counters: Counters): void {
    const last = this.#last;
    this.step = step;
    if (last !== undefined && timeMs - last.timeMs < firstRateMs / 2) return; // too close for a rate
    this.#last = { timeMs, counters };
    if (last === undefined) return;
    // A counter falls when an interface disappears.
    const rate = (key: Exclude<keyof Counters, 'throttling'>) =>
      Math.round((Math.max(0, counters[key] - last.counters[key]) * 1_000) / (timeMs - last.timeMs));
    const row = [step, rate('cpuNs') / 1e9, counters.workingSetBytes, rate('receivedBytes'), rate('sentBytes')];
    const more = (key: keyof Throttling) =>
      Math.max(0, (counters.throttling?.[key] ?? 0) - (last.counters.throttling?.[key] ?? 0));
    row.push(counters.throttling === undefined ? Number.NaN : more('throttledPeriods') / Math.max(1, more('periods')));
    this.#rows.set(row, (step % usageStepsMax) * rowLength);
  }

  /** Returns the sample of a step, or null if there is none. Steps count from 1. */
  at(step: number): UsageRates | null {
    const cell = (column: number) => this.#rows[(step % usageStepsMax) * rowLength + column] ?? 0;
    if (step < 1 || cell(0) !== step) return null;
    const rates = { cpus: cell(1), memoryBytes: cell(2), receivedBytesPerS: cell(3), sentBytesPerS: cell(4) };
    return Number.isNaN(cell(5)) ? rates : { ...rates, throttled: cell(5) };
  }
}
