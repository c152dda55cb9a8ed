/**
 * A command's pipe. The shim copies a few KiB at a time, and waking for each piece costs more than
 * its bytes. So a pipe that has carried much gets room for 1 MiB, and is served once a millisecond.
 */
import { constants, openSync, readSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { type Clock, sleep } from '../../../lib/clock.ts';
import { run } from '../../system/run.ts';

const pipeBytes = 1024 * 1024;
const bulkFromBytes = 4 * pipeBytes;
/** A read of less than this is part of a dialogue, which must not wait. */
const pieceBytes = 4096;
const chunkBytes = 256 * 1024;
/** The Perl program that enlarges a pipe, because Node.js has no `F_SETPIPE_SZ`. */
const enlarge = `open(my $pipe, "+<", $ARGV[0]) or die; fcntl($pipe, 1031, ${pipeBytes}) or die`;

export class BulkPipe extends Socket {
  readonly #path: string;
  readonly #fd: number;
  #bytesUntilBulk: number;
  #isLarge = false;

  /**
   * Opens the pipe at `path`. A terminal's pipe stays small, or Ctrl-C would show only after a
   * megabyte.
   */
  constructor(path: string, direction: 'input' | 'output', isTerminal: boolean) {
    const writable = direction === 'input';
    const fd = openSync(path, (writable ? constants.O_RDWR : constants.O_RDONLY) | constants.O_NONBLOCK);
    // With so small a buffer, the socket stops after one read, and the rest waits in the pipe.
    const options = { fd, writable, readable: !writable, readableHighWaterMark: 1 };
    super(options);
    this.#path = path;
    this.#fd = fd;
    this.#bytesUntilBulk = isTerminal ? Infinity : bulkFromBytes;
    this.on('error', () => {});
  }

  async *readChunks(clock: Clock): AsyncGenerator<Buffer> {
    for await (const first of this as AsyncIterable<Buffer>) {
      this.#count(first.length);
      // What the socket has read already comes before what is in the pipe.
      if (!this.#isLarge || first.length < pieceBytes || this.readableLength > 0) {
        yield first;
        continue;
      }
      const chunk = Buffer.allocUnsafe(Math.max(chunkBytes, first.length));
      const length = first.copy(chunk) + this.#transfer(() => readSync(this.#fd, chunk.subarray(first.length)));
      yield chunk.subarray(0, length);
      if (length < chunkBytes) await sleep(clock, 1);
    }
  }

  /** Resolves when the pipe has taken the bytes, or is destroyed. Calls must not overlap. */
  async writeAll(bytes: Uint8Array, clock: Clock): Promise<void> {
    this.#count(bytes.length);
    let rest = bytes;
    if (this.#isLarge) {
      rest = this.#writeWhatFits(rest);
      if (rest.length === 0) return;
      await sleep(clock, 1);
      rest = this.#writeWhatFits(rest);
    }
    if (rest.length > 0 && !this.destroyed) await new Promise((resolve) => this.write(rest, resolve));
  }

  /** Writes as much as the pipe takes now, and returns the rest. */
  #writeWhatFits(bytes: Uint8Array): Uint8Array {
    return bytes.subarray(this.#transfer(() => writeSync(this.#fd, bytes)));
  }

  /**
   * Reads or writes the pipe directly, and returns the number of bytes. Ignores errors: the socket
   * meets them again, and waits if the pipe is only full or empty.
   */
  #transfer(call: () => number): number {
    try {
      return this.destroyed ? 0 : call();
    } catch {
      return 0;
    }
  }

  #count(bytes: number): void {
    this.#bytesUntilBulk -= bytes;
    if (this.#bytesUntilBulk > 0) return;
    this.#bytesUntilBulk = Infinity;
    this.#enlarge().catch(() => {}); // it only stays slower
  }

  async #enlarge(): Promise<void> {
    await run('perl', ['-e', enlarge, this.#path]);
    this.#isLarge = true;
  }
}
