/**
 * The client of the local containerd. Every answer is typed, every error a ClusterError, and every
 * call has a deadline unless it says otherwise. Streams and waits fail with `unavailable` when
 * containerd stops, and callers reopen them.
 */
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import { Signal } from '../../lib/signal.ts';
import { type Call, type CallHandlers, Channel } from './channel.ts';
import { VersionService } from './gen/containerd/version.ts';

/** A method of a generated service description. */
export interface Method<Request, Response> {
  readonly path: string;
  readonly requestSerialize: (value: Request) => Buffer;
  readonly responseDeserialize: (value: Buffer) => Response;
}

export interface CallOptions {
  /** Content, ingests and snapshots made by the call belong to this lease. */
  readonly lease?: string;
  /** 0 = no deadline. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
}

export interface Exchange<Request, Response> {
  send(request: Request): void;
  /** Says that no more requests follow. */
  end(): void;
  /** Returns the next response, or undefined if containerd has ended the call without an error. */
  next(): Promise<Response | undefined>;
  cancel(): void;
}

const defaultTimeoutMs = 60_000;

export interface ContainerdOptions {
  /** Path of the socket, with or without `unix://`. */
  readonly address: string;
  readonly namespace: string;
  readonly clock: Clock;
}

export class Containerd {
  readonly address: string;
  readonly namespace: string;
  readonly #channel: Channel;
  readonly #clock: Clock;

  constructor(options: ContainerdOptions) {
    this.address = options.address.replace(/^unix:(\/\/)?/, '');
    this.namespace = options.namespace;
    this.#clock = options.clock;
    this.#channel = new Channel(this.address);
  }

  async call<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    const bytes = method.requestSerialize(request);
    let answer: Buffer | undefined;
    const error = await new Promise<ClusterError | undefined>((onEnd) => {
      this.#open(method.path, options, { onMessage: (message) => (answer = message), onEnd }).end(bytes);
    });
    if (error !== undefined) throw error;
    if (answer === undefined) throw new ClusterError('internal', `${method.path}: empty answer`);
    return method.responseDeserialize(answer);
  }

  /** Yields the messages of a server stream, in order. */
  async *stream<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): AsyncIterable<Response> {
    const call = this.exchange(method, options);
    try {
      call.send(request);
      call.end();
      for (let message = await call.next(); message !== undefined; message = await call.next()) yield message;
    } finally {
      call.cancel();
    }
  }

  /**
   * Opens a stream in both directions. Responses wait in memory, so the caller must keep reading.
   */
  exchange<Request, Response>(method: Method<Request, Response>, options: CallOptions): Exchange<Request, Response> {
    const messages: Buffer[] = [];
    const changed = new Signal();
    let ended: { readonly error: ClusterError | undefined } | undefined;
    const call = this.#open(method.path, options, {
      onMessage(message) {
        messages.push(message);
        changed.notify();
      },
      onEnd(error) {
        ended = { error };
        changed.notify();
      },
    });
    return {
      send: (request) => call.send(method.requestSerialize(request)),
      end: () => call.end(),
      cancel: () => call.cancel(cancelled()),
      async next() {
        while (messages.length === 0 && ended === undefined) await changed.next();
        const message = messages.shift();
        if (message === undefined && ended?.error !== undefined) throw ended.error;
        return message && method.responseDeserialize(message);
      },
    };
  }

  /** Returns containerd's version. Throws with advice if it is unreachable. */
  async probe(): Promise<string> {
    try {
      return (await this.call(VersionService.version, {})).version;
    } catch (cause) {
      if (isKind(cause, 'unavailable')) throw unreachableDaemon(this.address, cause);
      if (!isKind(cause, 'deadline')) throw cause;
      const text = `containerd at unix://${this.address} runs, but gave no answer in ${defaultTimeoutMs / 1000} s`;
      throw new ClusterError('unavailable', `${text}. Its log may say why: journalctl -u containerd`, { cause });
    }
  }

  close(): void {
    this.#channel.close();
  }

  #open(path: string, options: CallOptions, { onMessage, onEnd }: CallHandlers): Call {
    const { lease, signal, timeoutMs = defaultTimeoutMs } = options;
    if (signal?.aborted) throw cancelled();
    const metadata: Record<string, string> = { 'containerd-namespace': this.namespace };
    if (lease !== undefined) metadata['containerd-lease'] = lease;
    const call = this.#channel.open(path, metadata, {
      onMessage,
      onEnd: (error) => {
        cancelTimer?.();
        signal?.removeEventListener('abort', onAbort);
        const isUnreachable = error?.kind === 'unavailable' && /ENOENT|ECONNREFUSED|EACCES/.test(error.message);
        onEnd(isUnreachable ? unreachableDaemon(this.address, error) : error);
      },
    });
    const onAbort = () => call.cancel(cancelled());
    const onLate = () => call.cancel(new ClusterError('deadline', `${path}: no answer in ${timeoutMs / 1000} s`));
    const cancelTimer = timeoutMs === 0 ? undefined : this.#clock.timer(timeoutMs, onLate);
    signal?.addEventListener('abort', onAbort);
    return call;
  }
}

function unreachableDaemon(address: string, cause: unknown): ClusterError {
  const text = `Cannot connect to containerd at unix://${address}: is it running? Start it with "systemctl start containerd", or install it with: apt-get install containerd`;
  return new ClusterError('unavailable', text, { cause });
}

function cancelled(): ClusterError {
  return new ClusterError('cancelled', 'the call was cancelled');
}
