/**
 * gRPC calls on one unix socket, directly on `node:http2`. grpc-js would add a resolver, a load
 * balancer and filters to each call, which cost a tenth of the daemon's time for a container.
 * Source: PROTOCOL-HTTP2.md of gRPC.
 */
import { type ClientHttp2Session, connect, constants, type IncomingHttpHeaders } from 'node:http2';
import { createConnection } from 'node:net';
import { unescape } from 'node:querystring';
import { status } from '@grpc/grpc-js';
import { ClusterError, type ErrorKind } from '../../lib/errors.ts';

export interface CallHandlers {
  readonly onMessage: (message: Buffer) => void;
  /** Called once, last, and not before `open` has returned. No error: the status was OK. */
  readonly onEnd: (error: ClusterError | undefined) => void;
}

export interface Call {
  send(message: Buffer): void;
  /** Sends `last`, if given, and says that no more messages follow. */
  end(last?: Buffer): void;
  /** Ends the call with this error, unless it has ended. */
  cancel(error: ClusterError): void;
}

/** containerd's own limit. */
const messageBytesMax = 16 * 1024 * 1024;
/** The size of a message's prefix: a flag for compression, then the length. */
const prefixBytes = 5;

const kinds: Partial<Record<number, ErrorKind>> = {
  [status.CANCELLED]: 'cancelled',
  [status.INVALID_ARGUMENT]: 'invalid',
  [status.DEADLINE_EXCEEDED]: 'deadline',
  [status.NOT_FOUND]: 'not_found',
  [status.ALREADY_EXISTS]: 'already_exists',
  [status.FAILED_PRECONDITION]: 'failed_precondition',
  [status.OUT_OF_RANGE]: 'conflict',
  [status.UNIMPLEMENTED]: 'unimplemented',
  [status.UNAVAILABLE]: 'unavailable',
  [status.RESOURCE_EXHAUSTED]: 'exhausted',
};

/**
 * One connection to containerd. The first call connects, and so does the first call after the
 * connection was lost.
 */
export class Channel {
  readonly #socket: string;
  #session: ClientHttp2Session | undefined;
  #calls = 0;
  #isClosed = false;

  constructor(socket: string) {
    this.#socket = socket;
  }

  /**
   * Starts a call.
   * Errors: `cancelled` after `close`. A lost connection ends its calls with `unavailable`.
   */
  open(path: string, metadata: Readonly<Record<string, string>>, { onMessage, onEnd }: CallHandlers): Call {
    const session = this.#connected();
    const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' };
    const stream = session.request(Object.assign(headers, metadata));
    if (this.#calls++ === 0) session.ref();
    let isOver = false;
    const finish = (error: ClusterError | undefined) => {
      if (isOver) return;
      isOver = true;
      if (--this.#calls === 0) this.#session?.unref();
      if (!stream.closed) stream.close(constants.NGHTTP2_CANCEL);
      onEnd(error);
    };
    const messages = new Messages();
    stream.on('data', (chunk: Buffer) => {
      for (let message = messages.next(chunk); message !== undefined && !isOver; message = messages.next())
        onMessage(message);
      if (messages.isTooLarge) finish(new ClusterError('exhausted', `${path}: the answer is too large`));
    });
    // The status is in the last block of headers, because an error may come without trailers.
    let last: IncomingHttpHeaders = {};
    const keep = (received: IncomingHttpHeaders) => {
      last = received;
    };
    stream.on('response', keep).on('trailers', keep);
    stream.on('end', () => {
      if (last['grpc-status'] !== undefined) finish(errorOf(last));
    });
    stream.on('error', (cause: NodeJS.ErrnoException) => {
      // A connection runs out of stream ids after 2^30 calls.
      if (cause.code === 'ERR_HTTP2_OUT_OF_STREAMS') session.close();
      finish(last['grpc-status'] === undefined ? lost(cause) : errorOf(last));
    });
    stream.on('close', () => finish(last['grpc-status'] === undefined ? lost() : errorOf(last)));
    return {
      send: (message) => void (isOver || stream.write(framed(message))),
      end: (message) => void (isOver || stream.end(message && framed(message))),
      cancel: finish,
    };
  }

  /** Closes the connection once the calls in progress have ended. */
  close(): void {
    this.#isClosed = true;
    this.#session?.close();
  }

  #connected(): ClientHttp2Session {
    if (this.#isClosed) throw new ClusterError('cancelled', 'the connection to containerd is closed');
    if (this.#session?.closed === false && !this.#session.destroyed) return this.#session;
    this.#session = connect('http://localhost', {
      createConnection: () => createConnection(this.#socket),
      // In MB. Beyond the default of 10, Node.js would refuse answers while layers are written.
      maxSessionMemory: 1024,
    });
    return this.#session.on('error', () => {}); // its streams get the error, too
  }
}

/** Cuts the bytes of a stream into messages. */
class Messages {
  isTooLarge = false;
  #chunks: Buffer[] = [];
  #bytes = 0;
  #neededBytes = prefixBytes;

  /** Adds the chunk, and takes out the oldest message if it is whole. */
  next(chunk?: Buffer): Buffer | undefined {
    if (chunk !== undefined) this.#chunks.push(chunk);
    this.#bytes += chunk?.length ?? 0;
    if (this.#bytes < this.#neededBytes) return undefined;
    const all = Buffer.concat(this.#chunks);
    const end = prefixBytes + all.readUInt32BE(1);
    const isWhole = all.length >= end;
    this.isTooLarge = end > prefixBytes + messageBytesMax;
    // An empty rest is dropped, because it would keep the whole buffer until a major collection
    // frees the stream.
    this.#chunks = all.length === end ? [] : [isWhole ? all.subarray(end) : all];
    this.#bytes -= isWhole ? end : 0;
    this.#neededBytes = isWhole ? prefixBytes : end;
    return isWhole ? all.subarray(prefixBytes, end) : undefined;
  }
}

function framed(message: Buffer): Buffer {
  const frame = Buffer.allocUnsafe(prefixBytes + message.length);
  frame[0] = 0;
  frame.writeUInt32BE(message.length, 1);
  frame.set(message, prefixBytes);
  return frame;
}

function errorOf(trailers: IncomingHttpHeaders): ClusterError | undefined {
  const code = Number(trailers['grpc-status']);
  if (code === 0) return undefined;
  return new ClusterError(kinds[code] ?? 'internal', unescape(String(trailers['grpc-message'] ?? `status ${code}`)));
}

function lost(cause?: Error): ClusterError {
  const detail = cause === undefined ? '' : `: ${cause.message}`;
  return new ClusterError('unavailable', `the connection to containerd was lost${detail}`, { cause });
}
