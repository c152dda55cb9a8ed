import type { Command } from 'commander';
import { type Client, type LogFrame, lineFrames } from '../../client/index.ts';
import { BoundedCache } from '../../lib/bounded-cache.ts';
import type { Cancel } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { writeTo } from '../../lib/write-to.ts';
import { displayName } from '../../tasks/name.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { secondsOf } from '../moment.ts';
import { nodeName } from '../output/tasks.ts';
import { shortId } from '../output/text.ts';
import { readTask } from '../read-task.ts';
import { nameHint } from './name-hint.ts';

export interface Options {
  readonly details?: boolean;
  readonly follow?: boolean;
  readonly raw?: boolean;
  readonly resolve: boolean;
  readonly since?: string;
  readonly tail?: string;
  /** False after `--no-task-ids`. */
  readonly taskIds: boolean;
  readonly timestamps?: boolean;
  readonly trunc: boolean;
}

export function define(command: Command, ctx: Context): void {
  addLogOptions(command)
    .usage('[OPTIONS] SERVICE|TASK')
    .argument('<name>')
    .action((name: string, options: Options) => showLogs(ctx, name, options));
}

export function addLogOptions(command: Command): Command {
  return command
    .option('--details', 'Show extra details provided to logs')
    .option('-f, --follow', 'Follow log output')
    .option('--no-resolve', 'Do not map IDs to names in output')
    .option('--no-task-ids', 'Do not include task IDs in output')
    .option('--no-trunc', 'Do not truncate output')
    .option('--raw', 'Do not neatly format logs')
    .option('--since <time>', 'Show logs since timestamp (2013-01-02T13:23:37Z) or relative (42m for 42 minutes)')
    .option('-n, --tail <lines>', 'Number of lines to show from the end of the logs, or "all"')
    .option('-t, --timestamps', 'Show timestamps');
}

export function showLogs(ctx: Context, name: string, options: Options): Promise<void> {
  return withLogPrinter(ctx, options, async (print) => print(await findTarget(await ctx.client(), name)));
}

/** `work` may print several logs at a time. Ctrl-C ends them all. */
export async function withLogPrinter(
  ctx: Context,
  options: Options,
  work: (print: (target: Target) => Promise<void>) => Promise<void>,
): Promise<void> {
  checkTail(options.tail);
  const client = await ctx.client();
  const query = {
    follow: options.follow === true,
    timestamps: options.timestamps === true,
    details: options.raw !== true,
    ...defined({ tail: options.tail }),
    ...(options.since === undefined
      ? {}
      : { since: secondsOf(options.since, { flag: 'since', now: ctx.clock.now() }) }),
  };
  const names = new TaskNames(client, options);
  /** By stream: the task whose line has not ended. */
  const open = new Map<LogFrame['stream'], string>();
  const printFrame = async (frame: LogFrame) => {
    const out = frame.stream === 'stdout' ? ctx.stdout : ctx.stderr;
    if (options.raw === true) return writeTo(out, frame.payload);
    const { task, head, message } = await readFrame(frame, names, options);
    const before = open.get(frame.stream);
    if (message.endsWith('\n')) open.delete(frame.stream);
    else open.set(frame.stream, task);
    return writeTo(out, before === task ? message : `${before === undefined ? '' : '\n'}${head}${message}`);
  };
  const turns = new SerialQueue();
  const abort = new AbortController();
  let cancelInterrupt: Cancel | undefined;
  const print = async ({ kind, id, tty }: Target) => {
    cancelInterrupt ??= ctx.onInterrupt(() => abort.abort());
    const call = [kind, id, query, AbortSignal.any([abort.signal])] as const;
    try {
      if (tty && options.raw === true) {
        for await (const chunk of client.rawLogs(...call)) await turns.run(() => writeTo(ctx.stdout, chunk));
        return;
      }
      for await (const frame of tty ? lineFrames(client.rawLogs(...call)) : client.logs(...call))
        await turns.run(() => printFrame(frame));
    } catch (error) {
      if (!abort.signal.aborted) throw error;
    }
  };
  await work(print).finally(() => cancelInterrupt?.());
}

export function checkTail(tail = 'all'): void {
  if (tail !== 'all' && !/^\d{1,15}$/.test(tail))
    throw new CliError(`Error: invalid value "${tail}" for --tail: must be a number of lines or "all"`);
}

interface Target {
  readonly kind: 'services' | 'tasks';
  readonly id: string;
  readonly tty: boolean;
}

async function findTarget(client: Client, name: string): Promise<Target> {
  try {
    const service = await client.services.inspect(name);
    return { kind: 'services', id: service.ID, tty: service.Spec.TaskTemplate.ContainerSpec.TTY === true };
  } catch (error) {
    if (!isKind(error, 'not_found')) throw error;
  }
  try {
    const task = await client.tasks.inspect(name);
    return { kind: 'tasks', id: task.ID, tty: task.Spec.ContainerSpec.TTY === true };
  } catch (error) {
    if (isKind(error, 'not_found'))
      throw new CliError(`no such task or service: ${name}${await nameHint(client, name)}`);
    throw error;
  }
}

/** `[timestamp ]k=v,k=v message`. Its head becomes `web.1.ik2gw0gkkjfg@host    | `. */
async function readFrame(frame: LogFrame, names: TaskNames, options: Options) {
  const text = frame.payload.toString('utf8');
  const parts = options.timestamps === true ? 3 : 2;
  const [head, message] = splitHead(text, parts - 1);
  const details = parseDetails(head.at(-1) ?? '');
  const task = details.get('com.docker.swarm.task.id');
  const node = details.get('com.docker.swarm.node.id');
  const service = details.get('com.docker.swarm.service.id');
  if (task === undefined || node === undefined || service === undefined) {
    // A terminal's stream has no frame for errors: the daemon ends it with a plain line.
    throw new ClusterError('internal', `error from daemon in stream: ${text.trim()}`);
  }
  const prefix = await names.prefix({ task, node, service });
  const extra = [...details]
    .filter(([key]) => !key.startsWith('com.docker.swarm.'))
    .map(([key, value]) => `${key}=${value}`);
  const shown = options.details === true && extra.length > 0 ? `${extra.join(',')} ` : '';
  return { task, head: `${options.timestamps === true ? `${head[0]} ` : ''}${prefix}    | ${shown}`, message };
}

function splitHead(text: string, count: number): [string[], string] {
  const head: string[] = [];
  let rest = text;
  for (let index = 0; index < count; index++) {
    const at = rest.indexOf(' ');
    head.push(at < 0 ? rest : rest.slice(0, at));
    rest = at < 0 ? '' : rest.slice(at + 1);
  }
  return [head, rest];
}

function parseDetails(text: string): Map<string, string> {
  const decode = (part: string) => decodeURIComponent(part.replaceAll('+', ' '));
  return new Map(
    text
      .split(',')
      .filter((pair) => pair.includes('='))
      .map((pair): [string, string] => {
        const at = pair.indexOf('=');
        return [decode(pair.slice(0, at)), decode(pair.slice(at + 1))];
      }),
  );
}

interface TaskContext {
  readonly task: string;
  readonly node: string;
  readonly service: string;
}

const namesMax = 10_000;

/** The left column of each line; looked up once per task. */
class TaskNames {
  readonly #client: Client;
  readonly #options: Options;
  readonly #known = new BoundedCache<string, string>(namesMax);
  #width = 0;

  constructor(client: Client, options: Options) {
    this.#client = client;
    this.#options = options;
  }

  async prefix(context: TaskContext): Promise<string> {
    let name = this.#known.get(context.task);
    if (name === undefined) {
      name = this.#options.resolve ? await this.#lookUp(context) : this.#unresolved(context);
      this.#known.set(context.task, name);
      this.#width = Math.max(this.#width, name.length);
    }
    return name.padEnd(this.#width);
  }

  #unresolved({ task, node }: TaskContext): string {
    const cut = (id: string) => (this.#options.trunc ? shortId(id) : id);
    return `${cut(task)}@${cut(node)}`;
  }

  /** Removed objects are shown by id. */
  async #lookUp(context: TaskContext): Promise<string> {
    const [task, service, node] = await Promise.all([
      this.#client.tasks.inspect(context.task).catch(() => undefined),
      this.#client.services.inspect(context.service).catch(() => undefined),
      this.#client.nodes.inspect(context.node).catch(() => undefined),
    ]);
    const cut = (id: string) => (this.#options.trunc ? shortId(id) : id);
    const serviceName = service?.Spec.Name ?? cut(context.service);
    const name = task === undefined ? serviceName : displayName({ ...readTask(task), serviceName }, undefined);
    const id = this.#options.taskIds ? `.${cut(context.task)}` : '';
    return `${name}${id}@${node === undefined ? cut(context.node) : nodeName(node)}`;
  }
}
