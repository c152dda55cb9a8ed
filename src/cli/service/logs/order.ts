/** Holds back the lines that tasks have written so far, to print them in the order of time. */
import type { LogFrame } from '../../../client/index.ts';
import { sleep } from '../../../lib/clock.ts';
import { SerialQueue } from '../../../lib/serial-queue.ts';
import type { Context } from '../../context.ts';
import { chooseSortFolder, describeOverflow, LogSorter, type Sortable } from './sorter.ts';

export interface LogLine {
  readonly stream: LogFrame['stream'];
  /** Times have one length and zone, so they compare as text. */
  readonly time: string;
  readonly task: string;
  /** `k=v,k=v`, as the daemon has sent them. */
  readonly details: string;
  readonly text: string;
}

export type LineSource = Pick<LogLine, 'task' | 'details'>;

export interface Printer {
  /** Gets the sources of lines before these are printed, as many at once as are known. */
  prepare(sources: readonly LineSource[]): Promise<void>;
  print(lines: readonly LogLine[]): Promise<void>;
}

type Held = Pick<LogLine, 'stream' | 'time'> & Sortable & { readonly origin: number };

const lookMs = 50;
/** A node that falls silent holds up the lines of the others for this long. */
const stallMs = 2_000;

export class LogOrder {
  readonly #ctx: Context;
  readonly #printer: Printer;
  readonly #signal: AbortSignal;
  readonly #folder: string;
  readonly #sorter: LogSorter<Held>;
  /** Tasks and their details are held once, not with each line. */
  readonly #origins: LineSource[] = [];
  readonly #originOf = new Map<string, number>();
  readonly #turns = new SerialQueue();
  /**
   * By task: the time of its last line and, if that line is unfinished, the time by which the line
   * is sorted.
   */
  readonly #reached = new Map<string, { readonly time: string; readonly openSince: string | undefined }>();
  #isHolding = true;
  #hasWarned = false;

  constructor(ctx: Context, printer: Printer, signal: AbortSignal) {
    this.#ctx = ctx;
    this.#printer = printer;
    this.#signal = signal;
    this.#folder = chooseSortFolder(ctx.env);
    this.#sorter = new LogSorter(this.#folder);
  }

  add(lines: readonly LogLine[]): Promise<void> {
    return this.#turns.run(() => (this.#isHolding ? this.#hold(lines) : this.#pass(lines)));
  }

  /**
   * Waits until each task in `lastTimes` has delivered its line of that time, or until no task has
   * got further for `stallMs`.
   */
  async awaitLines(lastTimes: ReadonlyMap<string, string>): Promise<void> {
    const timeOf = (task: string) => this.#reached.get(task)?.time ?? '';
    let before: string | undefined;
    for (let stalledMs = 0; stalledMs < stallMs && this.#isHolding; stalledMs += lookMs) {
      const behind = [...lastTimes].filter(([task, time]) => timeOf(task) < time).map(([task]) => timeOf(task));
      if (behind.length === 0) return;
      if (behind.join() !== before) stalledMs = 0;
      before = behind.join();
      await sleep(this.#ctx.clock, lookMs);
    }
  }

  /** Prints what is held. Later lines pass at once. */
  release(): Promise<void> {
    return this.#turns.run(() => {
      this.#isHolding = false;
      return this.#printHeld();
    });
  }

  /**
   * Gives a line its key for sorting. A task's lines keep their order even if its clock is set
   * back, and the pieces of one line stay together.
   */
  #toHeld(line: LogLine): Held {
    const last = this.#reached.get(line.task);
    const time = last !== undefined && last.time > line.time ? last.time : line.time;
    const since = last?.openSince ?? time;
    this.#reached.set(line.task, { time, openSince: line.text.endsWith('\n') ? undefined : since });
    const { stream, task, details, text } = line;
    const origin = this.#originOf.getOrInsertComputed(details, () => this.#origins.push({ task, details }) - 1);
    return { key: `${since} ${task}`, stream, time: line.time, text, origin };
  }

  async #hold(lines: readonly LogLine[]): Promise<void> {
    if (await this.#sorter.add(lines.map((line) => this.#toHeld(line)))) return;
    if (!this.#hasWarned) this.#ctx.stderr.write(`WARNING: ${describeOverflow(this.#folder)}\n`);
    this.#hasWarned = true;
    await this.#printHeld();
  }

  async #pass(lines: readonly LogLine[]): Promise<void> {
    await this.#printer.prepare(lines);
    await this.#printer.print(lines);
  }

  async #printHeld(): Promise<void> {
    if (!this.#signal.aborted) await this.#printer.prepare(this.#origins);
    for await (const lines of this.#sorter.take()) {
      if (this.#signal.aborted) return;
      await this.#printer.print(
        lines.map(({ stream, time, text, origin }) => {
          const { task = '', details = '' } = this.#origins[origin] ?? {};
          return { stream, time, details, task, text };
        }),
      );
    }
  }
}
