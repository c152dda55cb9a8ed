/**
 * Reads one stream of a container as it was written. The file only grows, so offsets stay valid,
 * but the blocks of what was read, or is too old to be kept, are freed.
 */
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { run } from '../system/run.ts';
import { cutLines, lineBytesMax, type StreamName } from './line.ts';
import { type Limits, readableFrom } from './relay.ts';

export interface RawLines {
  /** Bytes between the offset and these lines, which are no longer kept. */
  readonly lostBytes: number;
  readonly lines: readonly Buffer[];
}

/** Stamping this many bytes of empty lines still does not hold up the daemon for long. */
const chunkBytes = 64 * 1024;
const freeBytes = 4 * 1024 * 1024;

export class RawFile {
  readonly stream: StreamName;
  readonly path: string;
  /** What comes before is stored, or counted as lost. */
  offset = 0;
  readonly #options: Limits & { readonly log: Log };
  #freed = 0;

  constructor(stream: StreamName, options: Limits & { readonly directory: string; readonly log: Log }) {
    this.stream = stream;
    this.path = join(options.directory, stream);
    this.#options = options;
  }

  /** The next lines; undefined if there are none. With `final`, the last one needs no newline. */
  async read(final: boolean): Promise<RawLines | undefined> {
    const file = await open(this.path, 'r');
    let [from, length] = [this.offset, chunkBytes];
    try {
      for (;;) {
        const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, from);
        // Asked after the read, because the relay may have freed these bytes meanwhile.
        const readable = readableFrom(from, (await file.stat()).size, this.#options);
        if (readable > from) {
          from = readable;
          continue;
        }
        const lines = cutLines(buffer.subarray(0, bytesRead), final && bytesRead < length);
        if (from > this.offset && lines.length > 0) {
          // The first line has lost its beginning.
          return { lostBytes: from - this.offset + (lines[0]?.length ?? 0), lines: lines.slice(1) };
        }
        if (lines.length > 0) return { lostBytes: 0, lines };
        if (bytesRead < length) return undefined;
        length = lineBytesMax + 1;
      }
    } finally {
      await file.close();
      await this.#free(from);
    }
  }

  async #free(end: number): Promise<void> {
    if (end - this.#freed < freeBytes) return;
    this.#freed = end;
    await run('fallocate', ['-p', '-l', `${end}`, this.path]).catch((error: unknown) => {
      this.#options.log.warn('freeing the parts of a log that were read', { error: messageOf(error) });
    });
  }
}
