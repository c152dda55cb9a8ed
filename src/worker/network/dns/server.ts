/**
 * The DNS server of containers. The source address identifies the container, which cannot spoof it.
 */
import type { Clock } from '../../../lib/clock.ts';
import type { Log } from '../../../lib/log.ts';
import type { Random } from '../../../lib/random.ts';
import type { Forwarder } from './forward.ts';
import { messageBytesMax, type Query, type Rcode, rcode, readQuery, writeRefusal, writeReply } from './message.ts';
import { resolve } from './resolve.ts';
import { type Answer, DnsSockets, type TcpLimits, type Transport } from './sockets.ts';
import type { Zone } from './zone.ts';

export const tcpLimits: TcpLimits = {
  connections: 512,
  perAsker: 32,
  queries: Number.POSITIVE_INFINITY,
  pipelined: 16,
  idleMs: 10_000,
  unreadBytes: 256 * 1024,
};

export interface ServerOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Shuffles the addresses of an answer. */
  readonly random: Random;
  readonly forwarder: Forwarder;
  /** The current zone. */
  readonly zone: () => Zone;
}

/** Starts the server on the address, as `DnsSockets.listen` does. */
export function listenForNames(options: ServerOptions, address: string, port: number): Promise<DnsSockets> {
  const { clock, log } = options;
  const answer = (packet: Buffer, source: string, transport: Transport): Answer =>
    answerPacket(options, packet, source, transport);
  return DnsSockets.listen({ clock, log, limits: tcpLimits, answer }, address, port);
}

/** Returns the answer to a packet, or undefined if the packet gets none. Never rejects. */
function answerPacket(options: ServerOptions, packet: Buffer, source: string, transport: Transport): Answer {
  const { random, zone } = options;
  const query = readQuery(packet);
  if ('refuse' in query) return query.refuse === 'drop' ? undefined : writeRefusal(packet, query.refuse);
  const bytesMax = transport === 'udp' ? query.udpBytes : messageBytesMax;
  const asker = zone().asker(source);
  if (asker === undefined) return writeReply(query, { rcode: rcode.refused }, bytesMax);
  const reply = resolve(zone(), asker, query, random);
  if (reply !== 'forward') return writeReply(query, reply, bytesMax);
  if (asker.internal) return failed(query, rcode.failure);
  const { resolvers } = asker;
  const forwarded = options.forwarder.forward({ asker: source, resolvers, packet, query, transport });
  return forwarded.then((answer) => answer ?? failed(query, rcode.failure));
}

function failed(query: Query, code: Rcode): Buffer {
  return writeReply(query, { rcode: code }, messageBytesMax);
}
