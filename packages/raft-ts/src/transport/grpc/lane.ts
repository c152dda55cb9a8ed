/**
 * One stream of message batches to one peer. It reconnects by itself, after pauses that double up
 * to a limit, and drops messages meanwhile. It also drops messages when too many bytes are
 * unacknowledged.
 */
import type { Runtime } from '../../ports.ts';
import { decodeCredit } from './frames.ts';

/** What a lane needs of a gRPC call. */
export interface FrameStream {
  write(frame: Buffer): void;
  cancel(): void;
  on(event: 'data', handle: (frame: Buffer) => void): void;
  on(event: 'error' | 'end', handle: () => void): void;
}

export interface LaneOptions {
  readonly runtime: Runtime;
  readonly connect: () => FrameStream;
  /** Called when messages were dropped or the stream broke. */
  readonly unreachable: () => void;
  readonly outstandingBytesMax: number;
  readonly reconnectMinMs: number;
  readonly reconnectMaxMs: number;
}

export class Lane {
  readonly #options: LaneOptions;
  #stream: FrameStream | undefined;
  #outstanding = 0;
  #pauseMs: number;
  #cancelRetry: (() => void) | undefined;
  #closed = false;

  constructor(options: LaneOptions) {
    this.#options = options;
    this.#pauseMs = options.reconnectMinMs;
  }

  send(frame: Buffer): void {
    const stream = this.#open();
    if (stream === undefined || this.#isFull(frame.length)) return this.#options.unreachable();
    this.#outstanding += frame.length;
    stream.write(frame);
  }

  /**
   * Whether `bytes` more would exceed the bound. A frame that is larger than the bound travels
   * alone.
   */
  #isFull(bytes: number): boolean {
    return this.#outstanding > 0 && this.#outstanding + bytes > this.#options.outstandingBytesMax;
  }

  #open(): FrameStream | undefined {
    if (this.#stream !== undefined || this.#closed || this.#cancelRetry !== undefined) return this.#stream;
    const stream = this.#options.connect();
    this.#stream = stream;
    this.#outstanding = 0;
    stream.on('data', (frame: Buffer) => this.#credited(stream, frame));
    // An error may come with or without an 'end' after it. Either way the stream is over.
    stream.on('error', () => this.#broken(stream));
    stream.on('end', () => this.#broken(stream));
    return stream;
  }

  #credited(stream: FrameStream, frame: Buffer): void {
    if (this.#stream !== stream) return;
    try {
      this.#outstanding = Math.max(0, this.#outstanding - decodeCredit(frame));
      this.#pauseMs = this.#options.reconnectMinMs;
    } catch {
      stream.cancel();
      this.#broken(stream);
    }
  }

  #broken(stream: FrameStream): void {
    if (this.#stream !== stream) return;
    this.#stream = undefined;
    if (this.#closed) return;
    this.#cancelRetry = this.#options.runtime.setTimer(this.#pauseMs, () => {
      this.#cancelRetry = undefined;
    });
    this.#pauseMs = Math.min(this.#pauseMs * 2, this.#options.reconnectMaxMs);
    this.#options.unreachable();
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#cancelRetry?.();
    this.#stream?.cancel();
    this.#stream = undefined;
  }
}
