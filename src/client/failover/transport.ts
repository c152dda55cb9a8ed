/**
 * Sends each call to the manager that the client has chosen. When that manager fails, a read is
 * repeated on the next manager, and a write only if none of it was sent.
 */
import type { IncomingMessage } from 'node:http';
import { abortable } from '../../lib/abortable.ts';
import { type Cancel, sleep } from '../../lib/clock.ts';
import { isKind } from '../../lib/errors.ts';
import { realClock } from '../../lib/real.ts';
import { type Address, formatAddress } from '../address.ts';
import { ConnectionError } from '../errors.ts';
import { type Answer, type Call, DaemonTransport, type Method, type Observer, Transport } from '../transport.ts';
import { type Chosen, type Managers, trustMs } from './managers.ts';

/**
 * How long a write still waits for its answer after the client has moved on to another manager. The
 * earlier manager may only be slow, and then answers within this time.
 */
const lastAnswerMs = 15_000;

export class FailoverTransport extends Transport {
  readonly #managers: Managers;
  readonly #daemons = new Map<Address, DaemonTransport>();
  readonly #observer: Observer;
  #isClosed = false;

  constructor(managers: Managers, { onRefusal }: Observer = {}) {
    super();
    this.#observer = { onRefusal };
    this.#managers = managers;
  }

  get address(): Address {
    return this.#managers.address;
  }

  send(method: Method, path: string, call: Call = {}): Promise<Answer> {
    return this.#attempt(method, call, (daemon, signal) => daemon.send(method, path, { ...call, signal }));
  }

  open(method: Method, path: string, call: Call): Promise<IncomingMessage> {
    return this.#attempt(method, call, async (daemon, signal, chosen) => {
      const response = await daemon.open(method, path, { ...call, signal });
      const end = () => response.destroy(new Error('another manager is used from now on'));
      if (call.isEndless) response.once('close', this.#watch(chosen, 0, end));
      return response;
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const daemon of this.#daemons.values()) daemon.close();
  }

  async #attempt<T>(method: Method, call: Call, request: Request<T>): Promise<T> {
    const isRead = method === 'GET' || method === 'HEAD';
    const choose = () => (call.signal ? abortable(this.#managers.choose(), call.signal) : this.#managers.choose());
    let chosen = await choose();
    for (let attempts = 1; ; attempts++) {
      if (this.#isClosed) throw new ConnectionError('The client was closed', { sent: false });
      try {
        const answer = this.#ask(chosen, { signal: call.signal, graceMs: isRead ? 0 : lastAnswerMs }, request);
        return await (call.upload === undefined ? answer : this.#managers.stayDuring(answer));
      } catch (error) {
        if (!isKind(error, 'unavailable') || call.signal?.aborted) throw error;
        this.#managers.doubt();
        const isUnsent = error instanceof ConnectionError && !error.sent && call.upload === undefined;
        if (!isRead && !isUnsent) throw explainWrite(error);
        // If the search has just settled for a manager that is not ready, a new search would find
        // no better manager.
        const wasLastResort = chosen.status.state !== 'ready' && !chosen.left.aborted;
        if (wasLastResort || attempts === this.#managers.addresses.length) throw error;
        const failed = chosen.address;
        chosen = await choose();
        if (chosen.address === failed && !(error instanceof ConnectionError)) throw error;
      }
    }
  }

  async #ask<T>(
    chosen: Chosen,
    limits: Pick<Call, 'signal'> & { readonly graceMs: number },
    request: Request<T>,
  ): Promise<T> {
    const { address } = chosen;
    const daemon = this.#daemons.getOrInsertComputed(address, () => new DaemonTransport(address, this.#observer));
    const lost = new AbortController();
    const cancel = this.#watch(chosen, limits.graceMs, () =>
      lost.abort(
        new ConnectionError(`The manager at ${formatAddress(address)} has stopped answering.`, { sent: true }),
      ),
    );
    return request(daemon, limits.signal ? AbortSignal.any([limits.signal, lost.signal]) : lost.signal, chosen).finally(
      cancel,
    );
  }

  /**
   * Keeps checking the manager of an open call, because a dead host closes no connection. Calls
   * `end` when the client has used another manager for `graceMs`.
   */
  #watch({ left }: Chosen, graceMs: number, end: () => void): Cancel {
    const over = new AbortController();
    const watch = async () => {
      while (!left.aborted) {
        await sleep(realClock, trustMs, over.signal);
        await this.#managers.choose().catch(() => {}); // without a better manager, the call goes on
      }
      await sleep(realClock, graceMs, over.signal);
    };
    watch().then(end, () => {});
    return () => over.abort();
  }
}

type Request<T> = (daemon: DaemonTransport, signal: AbortSignal, chosen: Chosen) => Promise<T>;

function explainWrite(error: unknown): unknown {
  if (!(error instanceof ConnectionError) || !error.sent) return error;
  const advice = 'The change may have been made, so no other manager was asked. Check that before you repeat it.';
  return new ConnectionError(`${error.message}\n${advice}`, { sent: true, cause: error });
}
