/** Admits the streams of peers, and passes on what they carry. */
import type { Duplex } from 'node:stream';
import type { ServerDuplexStream, ServiceError } from '@grpc/grpc-js';
import { status as Code, Metadata } from '@grpc/grpc-js';
import { decodeBatch } from '../../codec/message.ts';
import type { InstallSnapshot, Message, NodeId } from '../../core/types.ts';
import type { IncomingSnapshot, Runtime } from '../../ports.ts';
import { Callers } from './callers.ts';
import { encodeCredit } from './frames.ts';
import { checkRoute } from './service.ts';
import { IncomingStream } from './snapshot.ts';
import { keepaliveMs, readFrames, silenceMsMax, writeFrame } from './socket.ts';

/** An incoming call, as `authorize` sees it. */
export type RaftCall = ServerDuplexStream<Buffer, Buffer>;

export type SnapshotHandler = (message: InstallSnapshot, chunks: IncomingSnapshot) => Promise<void>;

/** The options for incoming streams. Sizes are in bytes. */
export interface IncomingOptions {
  readonly id: NodeId;
  /** The transport refuses calls from other clusters. */
  readonly cluster: string;
  readonly runtime: Runtime;
  /**
   * Whether the caller, by its TLS identity, is the node that it claims to be. False or an error
   * refuses the call. Called again when the peers change.
   */
  readonly authorize?: (call: RaftCall, from: NodeId) => boolean | Promise<boolean>;
  /** A larger frame ends its stream. The host's gRPC server usually has a lower limit. */
  readonly frameBytesMax?: number;
  /**
   * The most open streams per peer. Beyond this, a new stream ends the oldest. Peers need three at
   * a time.
   */
  readonly callsPerPeerMax?: number;
  /** The most nodes with open streams at the same time. More are refused. */
  readonly callersMax?: number;
}

/** A gRPC call or a socket. */
interface Stream {
  authorize(from: NodeId): boolean | Promise<boolean>;
  write(frame: Buffer): void;
  refuse(why: ServiceError): void;
}

const creditBytes = 64 << 10;

export class Incoming {
  onSnapshot: SnapshotHandler | undefined;
  readonly #options: IncomingOptions;
  readonly #onMessages: (from: NodeId, messages: readonly Message[]) => void;
  readonly #streams: Callers<Stream>;
  readonly #frameBytesMax: number;
  #closed = false;

  constructor(options: IncomingOptions, onMessages: (from: NodeId, messages: readonly Message[]) => void) {
    this.#options = options;
    this.#onMessages = onMessages;
    this.#frameBytesMax = options.frameBytesMax ?? 64 << 20;
    this.#streams = new Callers(options.callsPerPeerMax ?? 8, options.callersMax ?? 256);
  }

  async acceptMessages(call: RaftCall): Promise<void> {
    const stream = this.#streamOf(call);
    const from = await this.#admit(stream, headersOf(call));
    if (typeof from !== 'number') return stream.refuse(from);
    call.on('data', this.#receiver(stream, from));
    call.on('end', () => {
      this.#streams.leave(stream);
      call.end();
    });
    call.on('cancelled', () => this.#streams.leave(stream));
  }

  acceptSocket(socket: Duplex, authorize: (from: NodeId) => boolean): void {
    const stream: Stream = { authorize, write: (frame) => writeFrame(socket, frame), refuse: () => socket.destroy() };
    const { runtime } = this.#options;
    // Until the admission, the timer ends a silent socket. Afterwards it keeps the socket alive.
    let stopTimer = runtime.setTimer(silenceMsMax, () => socket.destroy());
    const keepAlive = () => {
      stream.write(encodeCredit(0));
      stopTimer = runtime.setTimer(keepaliveMs, keepAlive);
    };
    socket.on('error', () => {}); // an error also closes the socket
    socket.on('close', () => {
      stopTimer();
      this.#streams.leave(stream);
    });
    // Frames that arrive in the same chunk as the headers have to wait for the admission.
    const early: Buffer[] = [];
    let receive = (first: Buffer): void => {
      const headers = new URLSearchParams(first.toString());
      receive = (frame) => void early.push(frame);
      void this.#admit(stream, (name) => headers.get(name) ?? '').then((from) => {
        if (typeof from !== 'number') return stream.refuse(from);
        if (socket.destroyed) return this.#streams.leave(stream);
        stopTimer();
        keepAlive();
        receive = this.#receiver(stream, from);
        for (const frame of early.splice(0)) if (!socket.destroyed) receive(frame);
      });
    };
    readFrames(socket, this.#frameBytesMax, (frame) => receive(frame));
  }

  async acceptSnapshot(call: RaftCall): Promise<void> {
    const stream = this.#streamOf(call);
    const from = await this.#admit(stream, headersOf(call));
    if (typeof from !== 'number') return stream.refuse(from);
    try {
      const chunks = new IncomingStream(call);
      const head = await chunks.head();
      if (head === undefined || head.from !== from || head.to !== this.#options.id) {
        throw refusal(Code.INVALID_ARGUMENT, 'malformed snapshot stream');
      }
      if (this.onSnapshot === undefined) throw new Error('no node receives snapshots here');
      await this.onSnapshot(head, chunks);
      chunks.done();
    } catch (error) {
      const why = error instanceof Error ? error.message : 'snapshot refused';
      stream.refuse(isRefusal(error) ? error : refusal(Code.ABORTED, why));
    } finally {
      this.#streams.leave(stream);
    }
  }

  /**
   * Authorizes all open streams again. Call this when the peers have changed, because a caller may
   * be another node now.
   */
  recheck(): void {
    for (const [from, stream] of this.#streams.list()) {
      void isAllowed(stream, from).then((isSame) => isSame || stream.refuse(impostor(from)));
    }
  }

  close(): void {
    this.#closed = true;
    for (const stream of this.#streams.takeAll()) stream.refuse(refusal(Code.UNAVAILABLE, 'raft node is closed'));
  }

  #streamOf(call: RaftCall): Stream {
    const stream: Stream = {
      authorize: (from) => this.#options.authorize?.(call, from) ?? true,
      write: (frame) => call.write(frame),
      refuse: (why) => call.emit('error', why),
    };
    call.on('error', () => this.#streams.leave(stream));
    return stream;
  }

  async #admit(stream: Stream, header: (name: string) => string): Promise<NodeId | ServiceError> {
    if (this.#closed) return refusal(Code.UNAVAILABLE, 'raft node is closed');
    const from = checkRoute(header, this.#options);
    if (typeof from === 'string') return refusal(Code.FAILED_PRECONDITION, `raft call refused: ${from}`);
    if (!(await isAllowed(stream, from))) return impostor(from);
    if (this.#closed) return refusal(Code.UNAVAILABLE, 'raft node is closed');
    if (!this.#streams.enter(from, stream)) {
      return refusal(Code.RESOURCE_EXHAUSTED, 'raft call refused: too many callers');
    }
    for (const surplus of this.#streams.surplus(from)) {
      surplus.refuse(refusal(Code.RESOURCE_EXHAUSTED, 'raft call ended: its caller has begun too many'));
    }
    return from;
  }

  #receiver(stream: Stream, from: NodeId): (frame: Buffer) => void {
    let owed = 0;
    return (frame) => {
      if (this.#closed) return;
      const messages = frame.length > this.#frameBytesMax ? undefined : this.#decode(frame, from);
      if (messages === undefined)
        return stream.refuse(refusal(Code.INVALID_ARGUMENT, 'malformed batch of raft messages'));
      owed += frame.length;
      if (owed >= creditBytes) {
        stream.write(encodeCredit(owed));
        owed = 0;
      }
      this.#onMessages(from, messages);
    };
  }

  /**
   * Decodes a frame, and keeps only the messages from the admitted sender to this node. Returns
   * undefined if the frame is malformed.
   */
  #decode(frame: Buffer, from: NodeId): readonly Message[] | undefined {
    try {
      return decodeBatch(frame).filter((message) => message.from === from && message.to === this.#options.id);
    } catch {
      return undefined;
    }
  }
}

function headersOf({ metadata }: RaftCall): (name: string) => string {
  return (name) => String(metadata.get(name)[0] ?? '');
}

async function isAllowed(stream: Stream, from: NodeId): Promise<boolean> {
  try {
    return await stream.authorize(from);
  } catch {
    return false;
  }
}

function impostor(from: NodeId): ServiceError {
  return refusal(Code.PERMISSION_DENIED, `raft call refused: caller is not node ${String(from)}`);
}

function isRefusal(error: unknown): error is ServiceError {
  return error instanceof Error && 'code' in error && 'metadata' in error;
}

function refusal(code: Code, message: string): ServiceError {
  return Object.assign(new Error(message), { code, details: message, metadata: new Metadata() });
}
