/**
 * The rotated files with a task's stamped lines. Every line records its offset in the raw file, so
 * an agent that was killed continues exactly where it stopped. Calls must not overlap.
 */
import { closeSync, openSync, renameSync } from 'node:fs';
import { type FileHandle, open, readFile, rm, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { isMissing } from '../system/files.ts';
import { formatLine, formatTime, isHeader, parseLine, type StoredLine, type StreamName } from './line.ts';
import type { Limits } from './relay.ts';
import type { TimedLine } from './write-times.ts';

type Offsets = Readonly<Record<StreamName, number>>;

/** What a reader needs of the rotated files. */
export interface RotatedFiles {
  /**
   * How often the files were rotated since this object was made. Readers find their position by
   * this number.
   */
  readonly generation: number;
  readonly filesMax: number;
  /** Gives the path of the file `back` rotations ago. */
  getPath(back: number): string;
}

export class StoredFiles implements RotatedFiles {
  generation = 0;
  readonly filesMax: number;
  /** The position in each raw file. What comes before is stored, or counted as lost. */
  offsets: Offsets = { stdout: 0, stderr: 0 };
  readonly #directory: string;
  readonly #fileBytesMax: number;
  #file: FileHandle | undefined;
  #sizeBytes = 0;
  #lastMs = 0;
  #counter = 0;

  constructor(directory: string, limits: Limits) {
    this.#directory = directory;
    this.#fileBytesMax = limits.fileBytesMax;
    this.filesMax = limits.filesMax;
  }

  getPath(back: number): string {
    return join(this.#directory, back === 0 ? 'lines.json' : `lines.json.${back}`);
  }

  /** Cuts off a torn last line, and takes offsets and time from the newest line of each stream. */
  async recover(): Promise<void> {
    const data = await readStored(this.getPath(0));
    this.#sizeBytes = data.lastIndexOf(0x0a) + 1;
    if (this.#sizeBytes < data.length) await truncate(this.getPath(0), this.#sizeBytes);
    // A kill inside a rotation leaves the newest file empty.
    const newest = this.#sizeBytes > 0 ? data.subarray(0, this.#sizeBytes) : await readStored(this.getPath(1));
    const first = parseLine(newest.toString('utf8', 0, newest.indexOf(0x0a)));
    if (first !== undefined && isHeader(first)) this.offsets = first.offsets;
    for (const stream of ['stdout', 'stderr'] as const) {
      const line = findLastLine(newest, stream);
      if (line === undefined) continue;
      this.offsets = { ...this.offsets, [stream]: line.end };
      this.#lastMs = Math.max(this.#lastMs, Date.parse(line.time) + 1 || 0);
    }
  }

  /** Stores the lines. After an error, `offsets` says how far it got. */
  async store(lines: readonly TimedLine[]): Promise<void> {
    const ends = { ...this.offsets };
    let text = this.#formatHeader();
    let sizeBytes = this.#sizeBytes + text.length;
    let hasLines = this.#sizeBytes > 0;
    for (const { stream, log, end, ms } of lines) {
      const stored = formatLine({ log, stream, time: this.#stamp(ms), end });
      const storedBytes = Buffer.byteLength(stored);
      if (hasLines && sizeBytes + storedBytes > this.#fileBytesMax) {
        await this.#append(text, ends);
        await this.#rotate();
        text = this.#formatHeader();
        sizeBytes = text.length;
      }
      text += stored;
      ends[stream] = end;
      sizeBytes += storedBytes;
      hasLines = true;
    }
    await this.#append(text, ends);
  }

  async close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await file?.close();
  }

  async #append(text: string, ends: Offsets): Promise<void> {
    const data = Buffer.from(text);
    // Opened lazily, because many containers never log.
    this.#file ??= await open(this.getPath(0), 'a', 0o640);
    try {
      await this.#file.appendFile(data);
    } catch (error) {
      // A full disk may take a part of the data. That part is cut off, because the next try writes
      // all of it again.
      await this.#file.truncate(this.#sizeBytes);
      throw error;
    }
    this.#sizeBytes += data.length;
    this.offsets = { ...ends };
  }

  async #rotate(): Promise<void> {
    await this.close();
    // The oldest file is removed first, because a rename over it would free its blocks on the event
    // loop.
    await rm(this.getPath(this.filesMax - 1), { force: true });
    // The rest takes one turn, so that a reader never sees names and generation disagree.
    for (let back = this.filesMax - 2; back >= 0; back--) {
      try {
        renameSync(this.getPath(back), this.getPath(back + 1));
      } catch (error) {
        if (!isMissing(error)) throw error;
      }
    }
    closeSync(openSync(this.getPath(0), 'w', 0o640));
    this.#sizeBytes = 0;
    this.generation += 1;
  }

  /**
   * Returns the header that a new file needs: every file but the first begins with the offsets of
   * the raw files.
   */
  #formatHeader(): string {
    const { offsets } = this;
    return this.#sizeBytes > 0 || offsets.stdout + offsets.stderr === 0 ? '' : `${JSON.stringify({ offsets })}\n`;
  }

  /**
   * Formats a line's time. The time is after the previous line's, even if the clock was set back,
   * because readers search by time.
   */
  #stamp(ms: number): string {
    this.#counter = ms <= this.#lastMs ? this.#counter + 1 : 0;
    this.#lastMs = Math.max(ms, this.#lastMs);
    return formatTime(this.#lastMs, this.#counter);
  }
}

/**
 * Finds the last stored line of a stream. It searches for the JSON key, which no text of a task can
 * imitate, because the text's quotes would be escaped.
 */
function findLastLine(data: Buffer, stream: StreamName): StoredLine | undefined {
  const key = `"stream":"${stream}"`;
  for (let at = data.lastIndexOf(key); at > 0; at = data.lastIndexOf(key, at - 1)) {
    const line = parseLine(data.toString('utf8', data.lastIndexOf(0x0a, at) + 1, data.indexOf(0x0a, at)));
    if (line !== undefined && !isHeader(line)) return line;
  }
  return undefined;
}

async function readStored(path: string): Promise<Buffer> {
  return readFile(path).catch((error: unknown) => {
    if (isMissing(error)) return Buffer.alloc(0);
    throw error;
  });
}
