/** Reads files of lines in chunks, forwards across rotations or back from the end. */
import { closeSync, fstat, openSync, read } from 'node:fs';
import { promisify } from 'node:util';
import { isMissing } from '../system/files.ts';
import type { RotatedFiles } from './stored-files.ts';

const chunkBytes = 128 * 1024;
const readAt = promisify(read);
const statOf = promisify(fstat);

interface Chunk {
  /** Where the chunk's first line begins. */
  readonly position: number;
  readonly texts: readonly string[];
}

/** Yields the whole lines of an open file, the last chunk first. */
export async function* readBackwards(fd: number): AsyncIterable<Chunk> {
  let position = (await statOf(fd)).size;
  for (let length = chunkBytes / 2; position > 0;) {
    const from = Math.max(0, position - length);
    const buffer = Buffer.allocUnsafe(position - from);
    const data = buffer.subarray(0, (await readAt(fd, buffer, 0, buffer.length, from)).bytesRead);
    const start = from === 0 ? 0 : data.indexOf(0x0a) + 1;
    if (from > 0 && (start === 0 || start === data.length)) {
      length *= 2; // inside one long line
      continue;
    }
    position = from + start;
    yield { position, texts: splitLines(data.subarray(start)) };
  }
}

function splitLines(data: Buffer): readonly string[] {
  return data.toString('utf8').split('\n').slice(0, -1);
}

/** A position in the rotated files. It keeps its file open, so it survives rotation. */
export class Cursor {
  readonly #files: RotatedFiles;
  #file: number | undefined;
  #generation = 0;
  #position = 0;
  #partial = Buffer.alloc(0);

  constructor(files: RotatedFiles) {
    this.#files = files;
  }

  start(): void {
    this.#openFrom(this.#files.generation - (this.#files.filesMax - 1));
  }

  /**
   * Moves back from the end, chunk by chunk, and stops at the first chunk of lines for which
   * `isEnough` holds.
   */
  async startFromEnd(isEnough: (texts: readonly string[]) => boolean): Promise<void> {
    for (let wanted = this.#files.generation; wanted > this.#files.generation - this.#files.filesMax; wanted--) {
      this.close();
      this.#generation = wanted;
      this.#file = this.#tryOpen(wanted);
      if (this.#file === undefined) continue;
      for await (const { position, texts } of readBackwards(this.#file)) {
        this.#position = position;
        if (isEnough(texts)) return;
      }
    }
    this.start();
  }

  /** Yields all lines from the position to the end of the newest file. */
  async *readRest(): AsyncIterable<readonly string[]> {
    for (;;) {
      const newest = this.#files.generation;
      yield* this.#restOfFile();
      if (this.#generation >= newest) return;
      this.#openFrom(this.#generation + 1);
    }
  }

  close(): void {
    if (this.#file !== undefined) closeSync(this.#file);
    this.#file = undefined;
  }

  async *#restOfFile(): AsyncIterable<readonly string[]> {
    const buffer = Buffer.allocUnsafe(chunkBytes);
    // The file does not exist until the first line is written.
    this.#file ??= this.#tryOpen(this.#generation);
    for (;;) {
      if (this.#file === undefined) return;
      const { bytesRead } = await readAt(this.#file, buffer, 0, chunkBytes, this.#position);
      if (bytesRead === 0) return;
      this.#position += bytesRead;
      const data = Buffer.concat([this.#partial, buffer.subarray(0, bytesRead)]);
      const end = data.lastIndexOf(0x0a) + 1;
      this.#partial = Buffer.from(data.subarray(end));
      yield splitLines(data.subarray(0, end));
    }
  }

  /** Opens the file of `generation`, or the oldest one left after it. */
  #openFrom(generation: number): void {
    this.close();
    this.#position = 0;
    this.#partial = Buffer.alloc(0);
    for (let wanted = generation; wanted <= this.#files.generation && this.#file === undefined; wanted++) {
      this.#generation = wanted;
      this.#file = this.#tryOpen(wanted);
    }
  }

  #tryOpen(generation: number): number | undefined {
    const back = this.#files.generation - generation;
    if (back >= this.#files.filesMax) return undefined;
    try {
      return openSync(this.#files.getPath(back), 'r');
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw error;
    }
  }
}
