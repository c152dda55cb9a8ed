/**
 * Append messages without an answer: a sliding window, bounded in messages and in payload bytes.
 */
import { must } from './errors.ts';
import type { Index } from './types.ts';

interface Sent {
  readonly last: Index;
  readonly bytes: number;
}

export class Inflights {
  readonly #maxCount: number;
  readonly #maxBytes: number;
  /** The messages without an answer, ascending by `last`. */
  #sent: Sent[] = [];
  /** The sum of the bytes in `#sent`. */
  #bytes = 0;

  constructor(maxCount: number, maxBytes: number) {
    this.#maxCount = maxCount;
    this.#maxBytes = maxBytes;
  }

  get count(): number {
    return this.#sent.length;
  }

  /**
   * Whether the window is full. One message may exceed the limit in bytes, but no other follows it
   * until there is room again.
   */
  full(): boolean {
    return this.#sent.length >= this.#maxCount || this.#bytes >= this.#maxBytes;
  }

  add(last: Index, bytes: number): void {
    const before = this.#sent.at(-1)?.last ?? 0;
    must(!this.full(), `append up to ${last} sent although the window is full (${this.count}, ${this.#bytes} bytes)`);
    must(last > before, `append up to ${last} sent after one up to ${before}`);
    this.#sent.push({ last, bytes });
    this.#bytes += bytes;
  }

  /** Records that the peer has answered every message whose last entry is at or below `index`. */
  freeTo(index: Index): void {
    let done = 0;
    for (const sent of this.#sent) {
      if (sent.last > index) break;
      this.#bytes -= sent.bytes;
      done += 1;
    }
    if (done > 0) this.#sent.splice(0, done);
  }

  reset(): void {
    this.#sent = [];
    this.#bytes = 0;
  }
}
