/**
 * Forwards queries that are not about the cluster's names. A query is sent unchanged, with a new id
 * from a new port, and its answer comes back the same way, so nothing is lost that this server does
 * not understand. An answer counts if it comes from the resolver that was asked, with the id and
 * the question. The next resolver is asked after a refusal, a failure or silence.
 */

import { createSocket } from 'node:dgram';
import { connect } from 'node:net';
import { assert } from '../../../lib/assert.ts';
import { type Clock, sleep } from '../../../lib/clock.ts';
import type { Random } from '../../../lib/random.ts';
import { answers, isTruncated, type Query, rcode, rcodeOf, withId, withLength } from './message.ts';
import { Silence } from './silence.ts';

/** As in Docker: three resolvers, four seconds each. */
const upstreamsMax = 3;
export const upstreamLimitMs = 4_000;
/**
 * After this time, the next resolver is asked in addition to a silent one. The silent resolver is
 * still asked first, because it may be back, and may be the only one that knows private names.
 */
export const headStartMs = 200;
/**
 * The most concurrent queries, in total and per container, so that no container starves the others.
 */
export const forwardLimits = { total: 1_024, perAsker: 256 } as const;

export interface ForwarderOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** The host's resolvers. */
  readonly hostResolvers: () => readonly string[];
  /** Default: 53. Tests override it. */
  readonly port?: number;
}

export interface ForwardRequest {
  readonly asker: string;
  /** The container's own resolvers. Absent: the host's. */
  readonly resolvers: readonly string[] | undefined;
  readonly packet: Buffer;
  readonly query: Query;
  readonly transport: 'udp' | 'tcp';
}

export class Forwarder {
  readonly #options: ForwarderOptions;
  readonly #perAsker = new Map<string, number>();
  readonly #silence: Silence;
  #total = 0;

  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.#silence = new Silence(options.clock);
  }

  /**
   * Forwards a query and returns the answer. Returns undefined if no resolver answered, or if too
   * many queries are open. Never rejects.
   */
  async forward(request: ForwardRequest): Promise<Buffer | undefined> {
    const { asker } = request;
    const own = this.#perAsker.get(asker) ?? 0;
    if (this.#total >= forwardLimits.total || own >= forwardLimits.perAsker) return undefined;
    this.#total++;
    this.#perAsker.set(asker, own + 1);
    try {
      return await this.#askAll(request);
    } finally {
      this.#total--;
      assert(this.#total >= 0, `${this.#total} DNS queries are open`);
      const left = (this.#perAsker.get(asker) ?? 1) - 1;
      if (left > 0) this.#perAsker.set(asker, left);
      else this.#perAsker.delete(asker);
    }
  }

  async #askAll(request: ForwardRequest): Promise<Buffer | undefined> {
    const { clock, hostResolvers } = this.#options;
    const final = Promise.withResolvers<Buffer>();
    const all: Promise<void>[] = [];
    let last: Buffer | undefined;
    const take = (answer: Buffer | undefined) => {
      if (answer === undefined) return;
      last = withId(answer, request.query.id);
      const code = rcodeOf(answer);
      if (code !== rcode.failure && code !== rcode.refused && code !== rcode.unsupported) final.resolve(last);
    };
    for (const upstream of this.#silence.sort((request.resolvers ?? hostResolvers()).slice(0, upstreamsMax))) {
      const headStart = this.#silence.isSilent(upstream) ? [sleep(clock, headStartMs)] : [];
      const asked = this.#askOne(upstream, request).then(take);
      all.push(asked);
      const answer = await Promise.race([final.promise, asked, ...headStart]);
      if (answer !== undefined) return answer;
    }
    return Promise.race([final.promise, Promise.all(all).then(() => last)]);
  }

  async #askOne(upstream: string, request: ForwardRequest): Promise<Buffer | undefined> {
    const answer = await this.#silence.note(upstream, this.#ask('udp', upstream, request));
    // Retry a truncated answer over TCP for a TCP client. If that fails, use the truncated one.
    const whole = answer !== undefined && isTruncated(answer) && request.transport === 'tcp';
    return whole ? ((await this.#ask('tcp', upstream, request)) ?? answer) : answer;
  }

  #ask(transport: 'udp' | 'tcp', address: string, { packet, query }: ForwardRequest): Promise<Buffer | undefined> {
    const { clock, random, port = 53 } = this.#options;
    const id = random.uint32() & 0xffff;
    const exchange = {
      address,
      port,
      packet: withId(packet, id),
      isAnswer: (answer: Buffer) => answers(answer, id, query.question),
    };
    return transport === 'udp' ? askUdp(clock, exchange) : askTcp(clock, exchange);
  }
}

interface Exchange {
  readonly address: string;
  readonly port: number;
  readonly packet: Buffer;
  readonly isAnswer: (packet: Buffer) => boolean;
}

function askUdp(clock: Clock, { address, port, packet, isAnswer }: Exchange): Promise<Buffer | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4');
    let finished = false;
    const once = (answer?: Buffer) => {
      if (finished) return;
      finished = true;
      cancel();
      socket.close();
      resolve(answer);
    };
    const cancel = clock.timer(upstreamLimitMs, () => once());
    socket.on('error', () => once());
    socket.on('message', (message) => isAnswer(message) && once(message));
    // On a connected socket, the kernel accepts packets of this resolver only, and reports when
    // none listens.
    socket.connect(port, address, (error?: Error) => {
      if (error !== undefined) return once();
      if (!finished) socket.send(packet, (failure) => failure && once());
    });
  });
}

function askTcp(clock: Clock, { address, port, packet, isAnswer }: Exchange): Promise<Buffer | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port });
    let received = Buffer.alloc(0);
    const finish = (answer?: Buffer) => {
      cancel();
      socket.destroy();
      resolve(answer);
    };
    const cancel = clock.timer(upstreamLimitMs, () => finish());
    socket.on('error', () => finish());
    socket.on('close', () => finish());
    socket.on('data', (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]);
      if (received.length < 2 || received.length < 2 + received.readUInt16BE(0)) return;
      const message = received.subarray(2, 2 + received.readUInt16BE(0));
      finish(isAnswer(message) ? message : undefined);
    });
    socket.write(withLength(packet));
  });
}
