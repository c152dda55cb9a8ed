/** `docker exec`, in any container of the cluster. */

import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { channels } from '../../lib/byte-stream.ts';
import type { Cancel } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { parseDetachKeys, untilDetached } from '../../lib/detach-keys.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import { writeTo } from '../../lib/write-to.ts';
import type { CreateExecBody } from '../../model/messages/api-types.ts';
import type { ExecRequest, TerminalSize } from '../../model/messages/node-stream.ts';
import type { Task } from '../../model/objects.ts';
import { boolean, list, object, string, unsigned } from '../../model/rules/types.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import { containerId } from '../../tasks/container-id.ts';
import { checkEntry } from '../access/limited.ts';
import { decodeBody } from '../body.ts';
import { auditor, shortened } from '../containers/audit.ts';
import { findContainer } from '../containers/find.ts';
import { openStream } from '../containers/node.ts';
import { type ApiContext, freshView } from '../context.ts';
import { frame, streamType } from '../logs/frame.ts';
import { param, pathId } from '../query.ts';
import { mainProcessOf, removeOneOff } from '../services/one-off.ts';
import { hijack, pass } from '../upgrade.ts';
import { Exec } from './exec.ts';

interface CreateBody extends CreateExecBody {
  readonly DetachKeys: string;
  readonly ConsoleSize: readonly number[];
}

const createBody = object<CreateBody>(
  {
    Cmd: list(string),
    Env: list(string),
    User: string,
    WorkingDir: string,
    Privileged: boolean,
    Tty: boolean,
    AttachStdin: boolean,
    AttachStdout: boolean,
    AttachStderr: boolean,
    DetachKeys: string,
    ConsoleSize: list(unsigned),
  },
  {
    zero: {
      Cmd: [],
      Env: [],
      User: '',
      WorkingDir: '',
      Privileged: false,
      ConsoleSize: [],
      Tty: false,
      AttachStdin: false,
      AttachStdout: false,
      AttachStderr: false,
      DetachKeys: '',
    },
  },
);

const startBody = object<{ readonly Detach: boolean; readonly ConsoleSize: readonly number[] }>(
  { Detach: boolean, ConsoleSize: list(unsigned) },
  { zero: { Detach: false, ConsoleSize: [] } },
);

/** How long an exec instance is kept before its start and after its exit. */
const retentionMs = 5 * 60_000;
/** The most exec instances that are kept. Beyond this, the oldest finished instance is dropped. */
const execsMax = 1_000;

export function addExecHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, clock } = context;
  const execs = new Map<string, { readonly exec: Exec; readonly task: Task; readonly keys: readonly number[] }>();

  const known = (request: FastifyRequest) => {
    const found = execs.get(pathId(request));
    if (found === undefined) throw new ClusterError('not_found', `No such exec instance: ${pathId(request)}`);
    return found;
  };
  /** The timers that forget exec instances, by the instance's id. */
  const timers = new Map<string, Cancel>();
  let isClosed = false;
  const forgetLater = ({ id, state }: Exec) => {
    if (isClosed) return;
    timers.get(id)?.();
    const cancel = clock.timer(retentionMs, () => {
      timers.delete(id);
      const exec = execs.get(id)?.exec;
      if (exec?.state !== state) return;
      exec.close();
      execs.delete(id);
    });
    timers.set(id, cancel);
  };
  app.addHook('onClose', async () => {
    isClosed = true;
    for (const cancel of timers.values()) cancel();
    for (const { exec } of execs.values()) if (exec.state === 'created') exec.close();
  });

  // Contact the node now: clients show errors from exec create, but not from exec start.
  app.post('/containers/:id/exec', async (request, reply) => {
    const body = decodeBody(request.body, createBody);
    const task = findContainer(freshView(context), pathId(request));
    checkEntry(context, task, body.Privileged);
    const isMain = body.Cmd.length === 0 && isOneOff(task.serviceLabels);
    if (body.Cmd.length === 0 && !isMain) throw invalid('No exec command specified');
    // There are no default detach keys: clients that watch for other keys themselves must be able
    // to send Ctrl-P.
    const keys = body.DetachKeys === '' ? [] : parseDetachKeys(body.DetachKeys);
    makeRoom(execs);
    const stream = await openStream(context, task);
    // A terminal keeps the narrow window, because Ctrl-C must not wait behind megabytes of output.
    if (!body.Tty) stream.widen(clock);
    const attached = [...(body.AttachStdout ? [channels.output] : []), ...(body.AttachStderr ? [channels.errors] : [])];
    const asked = { ...requestOf(task.id, body), ...(isMain && mainProcessOf(task)) };
    const exec = new Exec(randomBytes(32).toString('hex'), asked, stream, attached);
    execs.set(exec.id, { exec, task, keys });
    forgetLater(exec);
    return respond.json(reply, { Id: exec.id }, 201);
  });

  app.post('/exec/:id/start', async (request, reply) => {
    const { exec, task, keys } = known(request);
    const { Detach, ConsoleSize } = decodeBody(request.body, startBody);
    if (exec.state !== 'created') throw new ClusterError('conflict', `Error: Exec command ${exec.id} has already run`);
    checkEntry(context, task, exec.request.privileged);
    const record = auditor(context, request, task);
    record(`exec_start: ${shortened(exec.request.args.join(' '))}`, detailsOf(exec));
    void exec.ended.then((hasExited) => {
      if (hasExited) record('exec_die', { execID: exec.id, exitCode: String(exec.exitCode) });
      else record('exec_detach', { execID: exec.id });
      if (exec.request.main === true) void removeOneOff(context, request, task);
      forgetLater(exec);
    });
    if (!Detach) return attach(exec, { reply, request, keys, size: sizeOf(ConsoleSize) });
    await exec.runDetached();
    return respond.empty(reply);
  });

  app.post('/exec/:id/resize', (request, reply) => {
    const size = readSize(request);
    known(request).exec.resize(size);
    return respond.empty(reply);
  });

  app.get('/exec/:id/json', (request, reply) =>
    respond.json(reply, convertExec(known(request).exec, known(request).keys)),
  );
}

function requestOf(taskId: string, body: CreateBody): ExecRequest {
  const size = sizeOf(body.ConsoleSize);
  return {
    kind: 'exec',
    taskId,
    args: body.Cmd,
    env: body.Env,
    user: body.User,
    directory: body.WorkingDir,
    privileged: body.Privileged,
    terminal: body.Tty,
    input: body.AttachStdin,
    output: body.AttachStdout || body.AttachStderr,
    ...defined({ size }),
  };
}

/** Reads a terminal's size, which Docker sends as `[height, width]`. */
function sizeOf([height = 0, width = 0]: readonly number[]): TerminalSize | undefined {
  return isSize(width) && isSize(height) ? { width, height } : undefined;
}

function isSize(value: number): boolean {
  return Number.isInteger(value) && value > 0 && value < 65_536;
}

function detailsOf({ id, request: { user, privileged } }: Exec): Record<string, string> {
  return { execID: id, ...(user !== '' && { user: shortened(user) }), ...(privileged && { privileged: 'true' }) };
}

interface Attachment {
  /** The keys that detach the client from a terminal. */
  readonly keys: readonly number[];
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
  readonly size: TerminalSize | undefined;
}

async function attach(exec: Exec, { request, reply, keys, size }: Attachment): Promise<void> {
  const { terminal, input: wantsInput } = exec.request;
  const { input, output } = hijack(reply, { 'Content-Type': streamType(request, terminal) });
  const gone = new AbortController();
  const leave = () => {
    gone.abort();
    output.end();
    input?.resume(); // unread input would keep the connection open
  };
  output.once('close', leave);
  const ended = exec.run(
    {
      gone: gone.signal,
      write: (channel, bytes) =>
        writeTo(output, terminal ? bytes : frame(channel === channels.errors ? 'stderr' : 'stdout', bytes)),
    },
    size,
  );
  const typed = (all: Readable) =>
    terminal && keys.length > 0
      ? Readable.from(untilDetached(all.iterator({ destroyOnReturn: false }), keys, () => {}))
      : all;
  // EOF on stdin means a disconnect only with a TTY. Other clients half-close at once if they have
  // no input.
  if (input !== undefined && wantsInput)
    void pass(typed(input), (bytes) => exec.write(bytes)).then(() => terminal && leave());
  else input?.resume();
  await ended;
  output.off('close', leave);
  output.end();
}

function convertExec({ id, request, attached, state, exitCode, pid }: Exec, keys: readonly number[]) {
  const [entrypoint = '', ...rest] = request.args;
  const { terminal: tty, privileged, user } = request;
  return {
    ID: id,
    Running: state === 'running',
    ExitCode: exitCode,
    ProcessConfig: { tty, entrypoint, arguments: rest, privileged, user },
    OpenStdin: request.input,
    OpenStderr: attached.includes(channels.errors),
    OpenStdout: attached.includes(channels.output),
    CanRemove: state === 'exited',
    ContainerID: containerId(request.taskId),
    DetachKeys: Buffer.from(keys).toString('base64'),
    Pid: pid,
  };
}

/** Forgets the oldest command that has exited, if the list is full. Errors: `exhausted`. */
function makeRoom(execs: Map<string, { readonly exec: Exec }>): void {
  const [oldest] = [...execs.values()].filter(({ exec }) => exec.state === 'exited');
  if (execs.size >= execsMax && execs.delete(oldest?.exec.id ?? '') === false)
    throw new ClusterError('exhausted', `more than ${execsMax} commands run in containers`);
}

/** Reads a terminal's size from the parameters `w` and `h`. Errors: `invalid`. */
function readSize(request: FastifyRequest): { readonly width: number; readonly height: number } {
  const [width, height] = [Number(param(request, 'w')), Number(param(request, 'h'))];
  if (!isSize(width) || !isSize(height)) throw invalid('invalid size of a terminal: h and w are numbers');
  return { width, height };
}
