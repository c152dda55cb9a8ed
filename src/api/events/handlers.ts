/** `GET /events`: replays matching retained events, then streams new ones. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { type Clock, timerAt } from '../../lib/clock.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import { Signal } from '../../lib/signal.ts';
import type { ManagerBackend } from '../../model/messages/control.ts';
import type { ClusterEvent, EventSource } from '../../model/messages/event.ts';
import { isReadOnly } from '../access/rights.ts';
import { type ApiContext, manager } from '../context.ts';
import { parseFilters } from '../filters.ts';
import { param, timeParam } from '../query.ts';
import { streamReply } from '../stream.ts';
import { filterKeys, render, type Selector, selector } from './select.ts';

const clientsMax = 64;
/** The most events that wait in memory for one client. */
const waitingMax = 10_000;

interface Query {
  readonly select: Selector;
  /** False: new events only. */
  readonly withPast: boolean;
  /** Ms since the epoch; 0 = no limit. */
  readonly since: number;
  readonly until: number;
  /** How many of the newest kept events the client wants; 0 = all. */
  readonly tail: number;
}

export function addEventHandlers(app: FastifyInstance, context: ApiContext): void {
  let clients = 0;

  app.get('/events', async (request, reply) => {
    const query = queryOf(context, request);
    const backend = manager(context);
    if (clients >= clientsMax) throw new ClusterError('exhausted', `more than ${clientsMax} clients listen to events`);
    const headers = { ...context.respond.common, 'content-type': 'application/json' };
    clients += 1;
    await streamReply(reply, headers, {
      make: (signal) => follow(backend, query, { signal, clock: context.clock }),
      failure: (message) => Buffer.from(`${JSON.stringify({ message })}\n`),
    }).finally(() => clients--);
  });
}

function queryOf(context: ApiContext, request: FastifyRequest): Query {
  const filters = parseFilters(param(request, 'filters'), filterKeys);
  const select = selector(filters, isReadOnly(context, request), manager(context).view);
  const [since, until] = [timeParam(request, 'since'), timeParam(request, 'until')];
  if (until !== 0 && since > until)
    throw invalid(
      `\`since\` time (${param(request, 'since')}) cannot be after \`until\` time (${param(request, 'until')})`,
    );
  const tail = Number(param(request, 'tail'));
  if (!Number.isInteger(tail) || tail < 0 || tail > waitingMax)
    throw invalid(`invalid value for "tail": it is a number up to ${waitingMax}`);
  const withPast = param(request, 'since') !== '' || tail > 0 || (until !== 0 && until <= context.clock.now());
  return { select, withPast, since, until, tail };
}

async function* follow(
  backend: ManagerBackend,
  query: Query,
  { signal, clock }: { readonly signal: AbortSignal; readonly clock: Clock },
): AsyncGenerator<Buffer> {
  const waiting: ClusterEvent[] = [];
  const changed = new Signal();
  const ended = new AbortController();
  const end = () => ended.abort();
  if (query.until !== 0 && query.until <= clock.now()) end();
  const stop = backend.events.listen((next) => {
    const event = ended.signal.aborted ? undefined : query.select(next);
    if (event === undefined) return;
    if (waiting.push(event) > waitingMax) end();
    changed.notify();
  });
  const cancel = query.until === 0 ? () => {} : timerAt(clock, query.until, end);
  for (const cause of [signal, backend.ended]) cause.addEventListener('abort', end);
  try {
    if (query.withPast) yield* past(backend.events, query);
    while (!ended.signal.aborted) {
      if (waiting.length > 0) yield lines(waiting.splice(0));
      else await changed.next(ended.signal);
    }
    if (waiting.length > waitingMax) throw new ClusterError('exhausted', 'events came faster than they were read');
    if (waiting.length > 0) yield lines(waiting);
  } finally {
    stop();
    cancel();
    for (const cause of [signal, backend.ended]) cause.removeEventListener('abort', end);
  }
}

async function* past(source: EventSource, { select, since, until, tail }: Query): AsyncGenerator<Buffer> {
  const newest: ClusterEvent[] = [];
  for await (const batch of source.read({ since, newestFirst: tail > 0 })) {
    const events = batch.filter(({ at }) => until === 0 || at <= until).flatMap((event) => select(event) ?? []);
    if (events.length === 0) continue;
    if (tail === 0) yield lines(events);
    else if (newest.push(...events.slice(0, tail - newest.length)) === tail) break;
  }
  if (newest.length > 0) yield lines(newest.reverse());
}

function lines(events: readonly ClusterEvent[]): Buffer {
  return Buffer.from(events.map(render).join(''));
}
