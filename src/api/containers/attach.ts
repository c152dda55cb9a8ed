/**
 * `docker attach`: a task's new output and its exit code. Docker's client forwards signals, which
 * would end the task, and cannot exit if they are refused. Keyboard signals therefore detach the
 * client.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { ClusterError, invalid, messageOf } from '../../lib/errors.ts';
import { writeTo } from '../../lib/write-to.ts';
import type { ManagerBackend } from '../../model/messages/control.ts';
import type { Task } from '../../model/objects.ts';
import { isTerminal } from '../../model/task-state.ts';
import { isTombstone } from '../../tasks/task.ts';
import { callerOf } from '../access/rights.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { frame, joinLines, streamType } from '../logs/frame.ts';
import { flag, param, pathId } from '../query.ts';
import { streamReply } from '../stream.ts';
import { hijack } from '../upgrade.ts';
import { findContainer } from './find.ts';
import { checkNodeAnswers } from './node.ts';

const leavingSignals = /^(SIG)?(INT|TERM|HUP|QUIT)$|^(2|15|1|3)$/;
/** The exit code of a program that Ctrl-C has ended. */
const interruptedCode = 130;

export function addAttachHandlers(app: FastifyInstance, context: ApiContext): void {
  /** Clients that are attached to a task or wait for its end. */
  const clients = new Map<string, Set<AbortController>>();
  /**
   * Returns the key in `clients`. The key names the caller, so that a signal reaches only the
   * sender's own clients.
   */
  const keyOf = (task: Task, request: FastifyRequest) => `${task.id} ${callerOf(context, request)}`;

  const asClient = async <T>(key: string, work: (leave: AbortController) => Promise<T>): Promise<T> => {
    const leave = new AbortController();
    const others = clients.getOrInsertComputed(key, () => new Set());
    others.add(leave);
    try {
      return await work(leave);
    } finally {
      others.delete(leave);
      if (others.size === 0) clients.delete(key);
    }
  };

  app.post('/containers/:id/attach', async (request, reply) => {
    const task = findContainer(freshView(context), pathId(request));
    const terminal = task.spec.ContainerSpec.TTY === true;
    await asClient(keyOf(task, request), async (leave) => {
      await checkNodeAnswers(context, task);
      if (request.raw.socket.destroyed) return;
      const { input, output } = hijack(reply, { 'Content-Type': streamType(request, terminal) });
      input?.resume(); // nobody can write to the input of a task
      output.once('close', () => leave.abort());
      try {
        for await (const lines of manager(context).logs({ taskId: task.id }, queryOf(request), leave.signal)) {
          if (lines.length > 0)
            await writeTo(
              output,
              joinLines(lines, ({ text }) => text, terminal),
            );
        }
      } catch (error) {
        const text = Buffer.from(`${messageOf(error)}\r\n`);
        await writeTo(output, terminal ? text : frame('stderr', text));
      }
      output.end();
    });
  });

  app.post('/containers/:id/wait', (request, reply) => {
    const task = findContainer(freshView(context), pathId(request));
    const isOver = conditionOf(request, task);
    const headers = { ...context.respond.common, 'content-type': 'application/json' };
    return asClient(keyOf(task, request), (leave) =>
      streamReply(reply, headers, {
        make: async function* (signal) {
          signal.addEventListener('abort', () => leave.abort());
          const StatusCode = await exitCodeOf(manager(context), task, { isOver, leave: leave.signal });
          yield Buffer.from(`${JSON.stringify({ StatusCode })}\n`);
        },
        failure: (Message) => Buffer.from(`${JSON.stringify({ StatusCode: -1, Error: { Message } })}\n`),
      }),
    );
  });

  app.post('/containers/:id/kill', (request, reply) => {
    const task = findContainer(freshView(context), pathId(request));
    const attached = clients.get(keyOf(task, request));
    if (attached === undefined || !leavingSignals.test(param(request, 'signal'))) {
      const text = `the container is a task of service ${task.serviceName}: scale or update the service instead`;
      throw new ClusterError('conflict', text);
    }
    for (const leave of attached) leave.abort();
    return context.respond.empty(reply, 204);
  });

  // A no-op: attach reads the task's log, which has no terminal size.
  app.post('/containers/:id/resize', (request, reply) => {
    findContainer(freshView(context), pathId(request));
    return context.respond.empty(reply);
  });
}

/**
 * Builds the query for the task's log. Earlier output is included only with the parameter `logs`.
 */
function queryOf(request: FastifyRequest) {
  const [stdout, stderr] = [flag(request, 'stdout'), flag(request, 'stderr')];
  return { stdout, stderr, follow: flag(request, 'stream'), tail: flag(request, 'logs') ? -1 : 0, since: 0, until: 0 };
}

/**
 * Returns the test for the request's wait condition. A task never starts again, so for a task that
 * has ended, `next-exit` waits for its removal.
 */
function conditionOf(request: FastifyRequest, task: Task): (task: Task) => boolean {
  const condition = param(request, 'condition') || 'not-running';
  if (!['not-running', 'next-exit', 'removed'].includes(condition)) throw invalid(`invalid condition: "${condition}"`);
  const hasEnded = ({ status }: Task) => isTerminal(status.state);
  return condition === 'removed' || (condition === 'next-exit' && hasEnded(task)) ? isTombstone : hasEnded;
}

/**
 * Resolves with the task's exit code when the wait is over or the task is gone, and with
 * `interruptedCode` when the client leaves.
 */
function exitCodeOf(
  backend: ManagerBackend,
  task: Task,
  { isOver, leave }: { readonly isOver: (task: Task) => boolean; readonly leave: AbortSignal },
): Promise<number> {
  return new Promise((resolve) => {
    let last = task;
    const end = (code: number) => {
      unsubscribe();
      resolve(code);
    };
    const look = () => {
      const now = backend.view.get('task', task.id);
      last = now ?? last;
      if (now === undefined || isOver(now)) end(last.status.container?.exitCode ?? 0);
    };
    const unsubscribe = backend.onCommit((events) => {
      if (events.some(({ table, before }) => table === 'task' && before?.id === task.id)) look();
    });
    leave.addEventListener('abort', () => end(interruptedCode), { once: true });
    look();
  });
}
