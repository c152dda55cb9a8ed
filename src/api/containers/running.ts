/** `docker top` and `docker stats`, and connections to ports of containers. The nodes answer. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { channels } from '../../lib/byte-stream.ts';
import { invalid } from '../../lib/errors.ts';
import { writeTo } from '../../lib/write-to.ts';
import type { Task } from '../../model/objects.ts';
import { type ApiContext, freshView } from '../context.ts';
import { parseFilters } from '../filters.ts';
import { flag, param, pathId } from '../query.ts';
import { streamReply } from '../stream.ts';
import { hijack, pass } from '../upgrade.ts';
import { sampleAll } from './all-stats.ts';
import { forwardRecorder } from './audit.ts';
import { stateOf } from './convert.ts';
import { findContainer } from './find.ts';
import { answer, openStream } from './node.ts';
import { processTable } from './processes.ts';
import { filterKeys, selectContainers } from './select.ts';
import { containerStats } from './stats.ts';
import { UsageFeeds } from './usage-feeds.ts';

export function addRunningContainerHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, clock } = context;
  const feeds = new UsageFeeds(context);

  const recordForward = forwardRecorder(context);

  app.get('/containers/:id/top', async (request, reply) => {
    const task = findContainer(freshView(context), pathId(request));
    const stream = await openStream(context, task);
    try {
      stream.send({ kind: 'top', taskId: task.id });
      const { processes } = await answer(stream, 'processes');
      return respond.json(reply, processTable(processes, param(request, 'ps_args'), clock.now()));
    } finally {
      stream.close();
    }
  });

  app.get('/containers/:id/stats', async (request, reply) => {
    const task = findContainer(freshView(context), pathId(request));
    if (stateOf(task) !== 'running') return respond.json(reply, containerStats(task, undefined, undefined));
    const samples = await statsOf(feeds, task, request);
    const headers = { ...respond.common, 'content-type': 'application/json' };
    return streamReply(reply, headers, {
      make: samples,
      failure: (message) => Buffer.from(`${JSON.stringify({ message })}\n`),
    });
  });

  // Extension: one sample of each container that `/containers/json` lists.
  app.get('/tscluster/containers/stats', async (request, reply) => {
    const selection = { filters: parseFilters('', filterKeys), all: flag(request, 'all'), images: [], clock };
    return respond.json(reply, await sampleAll(context, selectContainers(freshView(context), selection)));
  });

  // Extension: a bidirectional byte stream to a container port.
  app.post('/tscluster/containers/:id/forward', async (request, reply) => {
    const task = findContainer(freshView(context), pathId(request));
    const port = Number(param(request, 'port'));
    if (!Number.isInteger(port) || port < 1 || port > 65_535) throw invalid(`invalid port '${param(request, 'port')}'`);
    const stream = await openStream(context, task);
    try {
      stream.send({ kind: 'forward', taskId: task.id, port });
      await answer(stream, 'connected');
      recordForward(request, task, port);
      const { input, output } = hijack(reply, { 'Content-Type': 'application/octet-stream' });
      output.once('close', () => stream.close());
      if (input !== undefined) void pass(input, (bytes) => stream.write(channels.input, bytes));
      try {
        for await (const { bytes } of stream.chunks()) await writeTo(output, bytes);
      } finally {
        output.end(); // after a failure, too: no error handler answers on a hijacked connection
      }
    } finally {
      stream.close();
    }
  });
}

/**
 * Yields one document per second, or a single one. A single one includes the previous sample unless
 * `one-shot` is set.
 */
async function statsOf(feeds: UsageFeeds, task: Task, request: FastifyRequest) {
  const isStream = param(request, 'stream') === '' || flag(request, 'stream');
  const isOneShot = flag(request, 'one-shot');
  const samples = await feeds.watch(task);
  return async function* (signal: AbortSignal): AsyncGenerator<Buffer> {
    for await (const { usage, before } of samples(signal)) {
      if (!isStream && !isOneShot && before === undefined) continue;
      yield Buffer.from(`${JSON.stringify(containerStats(task, usage, isOneShot ? undefined : before))}\n`);
      if (!isStream) return;
    }
  };
}
