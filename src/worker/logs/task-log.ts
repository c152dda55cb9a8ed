/**
 * One task's log. The container's output is appended to two raw files, with or without a daemon.
 * This class reads them, stamps each line with the time and keeps it in a bounded set of rotated
 * files. Every stored line records its raw file offset, so an agent that was killed continues
 * exactly where it stopped.
 */
import { closeSync, type FSWatcher, openSync, renameSync, watch } from 'node:fs';
import { access, type FileHandle, open, readFile, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder } from '../../lib/atomic-file.ts';
import type { Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { Signal } from '../../lib/signal.ts';
import { isMissing, touch } from '../system/files.ts';
import { formatLine, formatTime, isHeader, parseLine } from './line.ts';
import { RawFile, type RawLines } from './raw-file.ts';
import { type Outputs, relayBehindPipes, relayEnded, relayForShim } from './relay.ts';

export interface TaskLogOptions {
  readonly directory: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly fileBytesMax: number;
  /** Includes the current file. */
  readonly filesMax: number;
  /** Keeps nothing: the container writes to /dev/null. */
  readonly discards?: boolean;
}

const warningEveryMs = 60_000;
const lossWarning = 'a task wrote more than its log keeps before it was read';

export class TaskLog {
  readonly #options: TaskLogOptions;
  readonly #sources: readonly RawFile[];
  readonly #loop: Loop;
  readonly #changed = new Signal();
  readonly #pumping = new SerialQueue();
  #watcher: FSWatcher | undefined;
  #file: FileHandle | undefined;
  #sizeBytes = 0;
  /**
   * How often the files were rotated since this object was made; readers find their position by it.
   */
  #generation = 0;
  #version = 0;
  #opened: Promise<void> | undefined;
  #ended = false;
  #closed = false;
  #lastMs = 0;
  #counter = 0;
  #lostBytes = 0;
  /** By message. */
  readonly #warnedAt = new Map<string, number>();
  #written: Promise<void> | undefined;

  constructor(options: TaskLogOptions) {
    this.#options = options;
    this.#sources = [new RawFile('stdout', options), new RawFile('stderr', options)];
    this.#loop = new Loop(
      options.clock,
      () => this.#pump(false),
      (error) =>
        this.#warn("cannot store a task's output: check that its disk works and has space", {
          error: messageOf(error),
        }),
    );
  }

  get ended(): boolean {
    return this.#ended;
  }

  get generation(): number {
    return this.#generation;
  }

  /** Bytes of output that were stored so far, including those that were rotated away. */
  get totalBytes(): number {
    return this.#sources.reduce((sum, { offset }) => sum + offset, 0);
  }

  get filesMax(): number {
    return this.#options.filesMax;
  }

  /** Where a new container writes. `byShim`: its shim starts the relay. */
  async outputs(byShim: boolean): Promise<Outputs> {
    if (this.#options.discards === true) return { stdout: '/dev/null', stderr: '/dev/null' };
    return (byShim ? relayForShim : relayBehindPipes)(this.#options.directory, this.#options);
  }

  /** Makes the raw files, finds where to continue, and follows them. Idempotent. */
  open(): Promise<void> {
    this.#opened ??= this.#open().catch((error: unknown) => {
      this.#opened = undefined;
      throw error;
    });
    return this.#opened;
  }

  /** Reads the remaining output after exit, including an unterminated last line. Idempotent. */
  async finish(): Promise<void> {
    await this.open();
    this.#written ??= relayEnded(this.#options.directory, this.#options.clock);
    await this.#written;
    this.#unwatch();
    await this.#pump(true);
    this.#end();
  }

  /** Stops reading; the files stay and another object can continue. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#opened?.catch(() => {});
    this.#unwatch();
    await this.#loop.stop();
    await this.#pumping.idle();
    await this.#file?.close();
    this.#file = undefined;
    this.#end();
  }

  /** Path of the stored file `back` rotations ago. */
  storedPath(back: number): string {
    return join(this.#options.directory, back === 0 ? 'lines.json' : `lines.json.${back}`);
  }

  /** Increases on new lines, on rotation and when the log ends. */
  get version(): number {
    return this.#version;
  }

  /** Resolves once `version` is not `seen` any more. */
  changedSince(seen: number, signal: AbortSignal): Promise<void> {
    return this.#version === seen ? this.#changed.next(signal) : Promise.resolve();
  }

  async #open(): Promise<void> {
    if (this.#closed) return;
    const { directory } = this.#options;
    const isNew = (await makeFolder(directory, 0o700)) !== undefined;
    await Promise.all(this.#sources.map(({ path }) => touch(path)));
    if (!isNew) await this.#recover();
    this.#watcher = watch(directory, (_, name) => {
      if (name === null || this.#sources.some(({ stream }) => stream === name)) this.#loop.trigger();
    });
    this.#watcher.on('error', (error) => {
      this.#options.log.warn('watching a container log', { error: messageOf(error) });
    });
    if (!isNew) this.#loop.trigger();
  }

  /** Cuts off a torn last line and takes the offsets from the newest lines of each stream. */
  async #recover(): Promise<void> {
    const path = this.storedPath(0);
    const data = await readStored(path);
    const whole = data.lastIndexOf(0x0a) + 1;
    if (whole < data.length) await truncate(path, whole);
    this.#sizeBytes = whole;
    const missing = new Set(this.#sources);
    // A kill inside a rotation leaves the newest file empty.
    const newest = whole > 0 ? data.subarray(0, whole) : await readStored(this.storedPath(1));
    const lines = newest.toString('utf8').split('\n');
    for (let at = lines.length - 1; at >= 0 && missing.size > 0; at--) {
      const line = parseLine(lines[at] ?? '');
      if (line === undefined) continue;
      for (const source of missing) {
        if (isHeader(line)) source.offset = line.offsets[source.stream];
        else if (line.stream === source.stream) source.offset = line.end;
        else continue;
        missing.delete(source);
      }
    }
  }

  #pump(final: boolean): Promise<void> {
    return this.#pumping.run(() => this.#pumpAll(final));
  }

  /** The streams take turns, so that a flood of one does not keep the other waiting. */
  async #pumpAll(final: boolean): Promise<void> {
    const unread = [...this.#sources];
    for (let source = unread.shift(); source !== undefined && !this.#closed; source = unread.shift()) {
      const read = await source.read(final);
      if (read === undefined) continue;
      await this.#store(source, read);
      unread.push(source);
    }
  }

  async #store(source: RawFile, { lostBytes, lines }: RawLines): Promise<void> {
    const entries = lines.map((line) => ({ log: line.toString('utf8'), bytes: line.length }));
    if (lostBytes > 0) entries.unshift({ log: this.#countLoss(lostBytes), bytes: lostBytes });
    let [text, end] = [this.#header(), source.offset];
    let sizeBytes = this.#sizeBytes + text.length;
    for (const { log, bytes } of entries) {
      const stored = formatLine({ log, stream: source.stream, time: this.#stamp(), end: end + bytes });
      const storedBytes = Buffer.byteLength(stored);
      const hasLines = this.#sizeBytes > 0 || end > source.offset;
      if (hasLines && sizeBytes + storedBytes > this.#options.fileBytesMax) {
        await this.#append(source, text, end);
        if (this.#closed) return;
        await this.#rotate();
        text = this.#header();
        sizeBytes = text.length;
      }
      text += stored;
      end += bytes;
      sizeBytes += storedBytes;
    }
    await this.#append(source, text, end);
  }

  async #append(source: RawFile, text: string, end: number): Promise<void> {
    const data = Buffer.from(text);
    // Opened lazily, because many containers never log.
    this.#file ??= await open(this.storedPath(0), 'a', 0o640);
    try {
      await this.#file.appendFile(data);
    } catch (error) {
      // A full disk takes a part, and the next try writes all of it again.
      await this.#file.truncate(this.#sizeBytes);
      throw error;
    }
    this.#sizeBytes += data.length;
    source.offset = end;
    this.#wake();
  }

  /** Returns the line that stands for the lost output. */
  #countLoss(bytes: number): string {
    this.#lostBytes += bytes;
    this.#warn(lossWarning, { lostBytes: this.#lostBytes });
    return `tscluster: ${bytes} bytes of output are lost here: more was waiting than max-size and max-file allow\n`;
  }

  /** Each line of a task can cause a warning, and these would fill a disk too. */
  #warn(message: string, fields: Readonly<Record<string, unknown>>): void {
    const { clock, log, directory } = this.#options;
    if (clock.monotonic() - (this.#warnedAt.get(message) ?? Number.NEGATIVE_INFINITY) < warningEveryMs) return;
    this.#warnedAt.set(message, clock.monotonic());
    log.warn(message, { directory, ...fields });
  }

  async #rotate(): Promise<void> {
    await this.#file?.close();
    this.#file = undefined;
    this.#shift();
  }

  /** Every file but the first begins with the offsets of the raw files. */
  #header(): string {
    if (this.#sizeBytes > 0 || this.totalBytes === 0) return '';
    const [stdout, stderr] = this.#sources.map((source) => source.offset);
    return `${JSON.stringify({ offsets: { stdout, stderr } })}\n`;
  }

  /** In one turn of the event loop: a reader never sees names and generation disagree. */
  #shift(): void {
    for (let back = this.#options.filesMax - 2; back >= 0; back--) {
      try {
        renameSync(this.storedPath(back), this.storedPath(back + 1));
      } catch (error) {
        if (!isMissing(error)) throw error;
      }
    }
    closeSync(openSync(this.storedPath(0), 'w', 0o640));
    this.#sizeBytes = 0;
    this.#generation += 1;
  }

  #stamp(): string {
    const now = this.#options.clock.now();
    this.#counter = now <= this.#lastMs ? this.#counter + 1 : 0;
    this.#lastMs = Math.max(now, this.#lastMs);
    return formatTime(this.#lastMs, this.#counter);
  }

  #end(): void {
    const { log, directory } = this.#options;
    // The last warning may be a minute old, and the lines that count a loss are rotated away.
    if (!this.#ended && this.#lostBytes > 0) log.warn(lossWarning, { directory, lostBytes: this.#lostBytes });
    this.#ended = true;
    this.#wake();
  }

  #unwatch(): void {
    this.#watcher?.close();
    this.#watcher = undefined;
  }

  #wake(): void {
    this.#version += 1;
    this.#changed.notify();
  }
}

async function readStored(path: string): Promise<Buffer> {
  return readFile(path).catch((error: unknown) => {
    if (isMissing(error)) return Buffer.alloc(0);
    throw error;
  });
}

/** Whether a log was ever kept there. */
export async function hasLog(directory: string): Promise<boolean> {
  try {
    await access(join(directory, 'stdout'));
    return true;
  } catch {
    return false;
  }
}
