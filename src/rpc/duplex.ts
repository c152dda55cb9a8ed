/**
 * A gRPC bidirectional stream as a {@link Duplex}: bounded on the way out, checked on the way in.
 */
import type { ClientDuplexStream, ServerDuplexStream } from '@grpc/grpc-js';
import { ClusterError } from '../lib/errors.ts';
import type { Duplex } from '../lib/stream.ts';
import { fromServiceError, toStatus } from './status.ts';

/** Messages that may wait for a slow reader before the stream is closed. */
const queuedMax = 10_000;

interface Wiring<In> {
  readonly decode: (document: object) => In;
  readonly peer: string;
}

export function clientDuplex<Out extends object, In>(
  call: ClientDuplexStream<object, object>,
  wiring: Wiring<In>,
): Duplex<Out, In> {
  return wrapCall<Out, In>(call, wiring, (error) => {
    if (error === undefined) call.end();
    else call.cancel();
  });
}

export function serverDuplex<Out extends object, In>(
  call: ServerDuplexStream<object, object>,
  wiring: Wiring<In>,
): Duplex<Out, In> {
  return wrapCall<Out, In>(call, wiring, (error) => {
    if (error === undefined) call.end();
    else call.emit('error', toStatus(error));
  });
}

type Call = ClientDuplexStream<object, object> | ServerDuplexStream<object, object>;

function wrapCall<Out extends object, In>(
  call: Call,
  { decode, peer }: Wiring<In>,
  end: Carrier['end'],
): Duplex<Out, In> {
  const duplex = new CheckedDuplex<Out, In>(decode, { write: (message, done) => void call.write(message, done), end });
  call.on('data', (document: object) => duplex.receive(document));
  call.on('error', (error: Error) => duplex.finish(fromServiceError(error, peer)));
  // The other end is done; a half-open stream is of no use to anyone here.
  call.on('end', () => duplex.close());
  call.on('cancelled', () => duplex.finish(new ClusterError('unavailable', `${peer} closed the stream`)));
  return duplex;
}

/**
 * Carries messages to the other end. The carrier passes what comes back to the duplex's `receive`
 * and `finish`.
 */
interface Carrier {
  write(message: object, done: () => void): void;
  end(error: Error | undefined): void;
}

export class CheckedDuplex<Out extends object, In> implements Duplex<Out, In> {
  readonly #decode: Wiring<In>['decode'];
  readonly #carrier: Carrier;
  #closed = false;
  #queued = 0;
  #onClose: ((error: Error | undefined) => void) | undefined;
  #onMessage: ((message: In) => void) | undefined;
  #early: In[] = [];
  #endedWith: { error: Error | undefined } | undefined;

  constructor(decode: Wiring<In>['decode'], carrier: Carrier) {
    this.#decode = decode;
    this.#carrier = carrier;
  }

  send(message: Out): boolean {
    if (this.#closed) return false;
    if (this.#queued >= queuedMax) {
      this.close(new ClusterError('exhausted', 'stream closed: the reader is too slow'));
      return false;
    }
    this.#queued++;
    this.#carrier.write(message, () => void this.#queued--);
    return true;
  }

  onMessage(handle: (message: In) => void): void {
    this.#onMessage = handle;
    for (const message of this.#early.splice(0)) handle(message);
  }

  onClose(handle: (error: Error | undefined) => void): void {
    this.#onClose = handle;
    if (this.#endedWith !== undefined) handle(this.#endedWith.error);
  }

  close(error?: Error): void {
    if (this.#closed) return;
    this.#carrier.end(error);
    this.finish(error);
  }

  receive(document: object): void {
    if (this.#closed) return;
    let message: In;
    try {
      message = this.#decode(document);
    } catch (error) {
      this.close(error as Error);
      return;
    }
    if (this.#onMessage === undefined) this.#early.push(message);
    else this.#onMessage(message);
  }

  finish(error: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#endedWith = { error };
    this.#onClose?.(error);
  }
}
