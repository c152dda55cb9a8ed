import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { BoundedCache } from '../../lib/bounded-cache.ts';
import { invalid } from '../../lib/errors.ts';
import { lookup } from '../../model/lookup.ts';
import type { LogLine, LogQuery } from '../../model/messages/assignment.ts';
import type { Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { findContainer } from '../containers/find.ts';
import { checkNodeAnswers } from '../containers/node.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { flag, param, pathId, timeParam } from '../query.ts';
import { streamReply } from '../stream.ts';
import { frame, joinLines, streamType } from './frame.ts';

const tasksMax = 10_000;

export function addLogHandlers(app: FastifyInstance, context: ApiContext): void {
  app.get('/services/:id/logs', (request, reply) => {
    const service = lookup(freshView(context), 'service', pathId(request));
    const tty = service.spec.TaskTemplate.ContainerSpec.TTY === true;
    return sendLogs(context, { request, reply, selector: { serviceId: service.id }, tty });
  });

  app.get('/tscluster/services/:id/logs', (request, reply) => {
    const selector = { serviceId: lookup(freshView(context), 'service', pathId(request)).id };
    return sendLogs(context, { request, reply, selector, tty: false, hasPast: true });
  });

  app.get('/tscluster/tasks/:id/logs', (request, reply) => {
    const selector = { taskId: lookup(freshView(context), 'task', pathId(request)).id };
    return sendLogs(context, { request, reply, selector, tty: false, hasPast: true });
  });

  const sendTaskLogs = (task: Task, request: FastifyRequest, reply: FastifyReply) =>
    sendLogs(context, { request, reply, selector: { taskId: task.id }, tty: task.spec.ContainerSpec.TTY === true });

  app.get('/tasks/:id/logs', (request, reply) =>
    sendTaskLogs(lookup(freshView(context), 'task', pathId(request)), request, reply),
  );

  app.get('/containers/:id/logs', async (request, reply) => {
    const task = findContainer(freshView(context), pathId(request));
    await checkNodeAnswers(context, task);
    return sendTaskLogs(task, request, reply);
  });
}

interface LogsCall {
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
  readonly selector: { readonly serviceId: string } | { readonly taskId: string };
  readonly tty: boolean;
  /** Set if the answer includes the logs of dropped tasks, and warnings of what is missing. */
  readonly hasPast?: true;
}

async function sendLogs(context: ApiContext, { request, reply, selector, tty, hasPast }: LogsCall): Promise<void> {
  const backend = manager(context);
  const query = parseQuery(request);
  const render = lineRenderer(backend.view, {
    timestamps: flag(request, 'timestamps'),
    details: flag(request, 'details'),
    tty,
  });
  const headers = { ...context.respond.common, 'content-type': streamType(request, tty) };
  await streamReply(reply, headers, {
    async *make(signal) {
      const warnings: string[] = [];
      const past = hasPast && { warn: (text: string) => void warnings.push(text) };
      for await (const lines of backend.logs(selector, query, signal, past)) {
        for (const text of warnings.splice(0)) yield frame('warning', Buffer.from(text));
        if (lines.length > 0) yield joinLines(lines, render, tty);
      }
    },
    failure: (message) => (tty ? Buffer.from(`${message}\n`) : frame('systemError', Buffer.from(`${message}\n`))),
  });
}

function parseQuery(request: FastifyRequest): LogQuery {
  const stdout = flag(request, 'stdout');
  const stderr = flag(request, 'stderr');
  if (!stdout && !stderr) throw invalid('Bad parameters: you must choose at least one stream');
  const tail = param(request, 'tail');
  if (!/^(all|-?\d{1,15})?$/.test(tail))
    throw invalid(`invalid tail: "${tail}" is neither a number of lines nor "all"`);
  return {
    stdout,
    stderr,
    follow: flag(request, 'follow'),
    tail: /^\d{1,15}$/.test(tail) ? Number(tail) : -1,
    since: timeParam(request, 'since'),
    until: timeParam(request, 'until'),
  };
}

interface RenderOptions {
  readonly timestamps: boolean;
  readonly details: boolean;
  readonly tty: boolean;
}

function lineRenderer(view: ClusterView, options: RenderOptions): (line: LogLine) => string {
  const detailsOf = options.details ? detailsReader(view) : () => '';
  return (line) => {
    const time = options.timestamps ? `${line.time} ` : '';
    // Without frames, a client finds the details of the next line only after a newline.
    const end = options.tty && options.details && !line.text.endsWith('\n') ? '\r\n' : '';
    return `${time}${detailsOf(line)}${line.text}${end}`;
  };
}

/**
 * Returns a function that formats the details of a line's task as `k=v,k=v `. The text is cached,
 * because the store may remove a task while a client reads its log.
 */
function detailsReader(view: ClusterView): (line: LogLine) => string {
  const known = new BoundedCache<string, string>(tasksMax);
  return ({ taskId, slot, origin }) => {
    const cached = known.get(taskId);
    if (cached !== undefined) return cached;
    const task = view.get('task', taskId) ?? origin;
    const details = Object.entries({
      'com.docker.swarm.node.id': task?.nodeId ?? '',
      'com.docker.swarm.service.id': task?.serviceId ?? '',
      'com.docker.swarm.task.id': taskId,
      ...(origin && { 'com.docker.swarm.task.slot': `${slot || origin.nodeId}` }),
    });
    const text = `${details.map(([key, value]) => `${encodeURIComponent(key)}=${encodeURIComponent(value)}`).join(',')} `;
    known.set(taskId, text);
    return text;
  };
}
