import { type Command, Option } from 'commander';
import { defaultDetachKeys, parseDetachKeys } from '../../lib/detach-keys.ts';
import { getOwn } from '../../lib/record.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collect, reader } from '../options.ts';
import { readEnvFiles } from '../service/spec/env-file.ts';
import { relay } from './relay.ts';

interface Options {
  readonly detach?: true;
  readonly detachKeys: readonly number[];
  readonly env?: readonly string[];
  readonly envFile?: readonly string[];
  readonly interactive?: true;
  readonly privileged?: true;
  readonly tty?: true;
  readonly user?: string;
  readonly workdir?: string;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] CONTAINER COMMAND [ARG...]')
    .argument('<container>')
    .argument('<command...>')
    .option('-d, --detach', 'Detached mode: run command in the background')
    .addOption(
      new Option('--detach-keys <keys>', 'Key sequence for detaching from the command')
        .argParser(reader(parseDetachKeys))
        .default(parseDetachKeys(defaultDetachKeys), defaultDetachKeys),
    )
    .option('-e, --env <variable>', 'Set environment variables', collect)
    .option('--env-file <file>', 'Read in a file of environment variables', collect)
    .option('-i, --interactive', 'Keep STDIN open even if not attached')
    .option('--privileged', 'Give extended privileges to the command')
    .option('-t, --tty', 'Allocate a pseudo-TTY')
    .option('-u, --user <name>', 'Username or UID (format: "<name|uid>[:<group|gid>]")')
    .option('-w, --workdir <directory>', 'Working directory inside the container')
    .action((container: string, args: string[], options: Options) => execute(ctx, { container, args, options }));
}

interface Call {
  readonly container: string;
  readonly args: readonly string[];
  readonly options: Options;
}

export async function execute(ctx: Context, { container, args, options }: Call): Promise<void> {
  const { detach = false, interactive = false, tty = false } = options;
  const input = interactive && !detach;
  checkTerminal(ctx, tty && input);
  const client = await ctx.client();
  const id = await client.containers.createExec(container, {
    Cmd: args,
    Env: await readVariables(ctx, options),
    Tty: tty,
    Privileged: options.privileged === true,
    User: options.user ?? '',
    WorkingDir: options.workdir ?? '',
    AttachStdin: input,
    AttachStdout: !detach,
    AttachStderr: !detach,
  });
  if (detach) return client.containers.startExec(id);
  const size = tty ? ctx.terminal.size() : undefined;
  const ConsoleSize = size === undefined ? {} : { ConsoleSize: [size.height, size.width] };
  const socket = await client.containers.attachExec(id, { Tty: tty, ...ConsoleSize });
  const resize = (now: { readonly width: number; readonly height: number }) => client.containers.resizeExec(id, now);
  await relay(ctx, socket, { tty, input, detachKeys: options.detachKeys, resize });
  ctx.fail((await client.containers.inspectExec(id)).ExitCode ?? 0);
}

export function checkTerminal(ctx: Context, isNeeded: boolean): void {
  if (isNeeded && !ctx.terminal.isTTY) throw new CliError('the input device is not a TTY');
}

/** Reads `-e` and `--env-file`. A name without a value takes it from the CLI's environment. */
export async function readVariables(
  ctx: Context,
  { env = [], envFile = [] }: Pick<Options, 'env' | 'envFile'>,
): Promise<readonly string[]> {
  const given = env.flatMap((entry) => {
    if (entry.includes('=')) return [entry];
    const value = getOwn(ctx.env, entry);
    return value === undefined ? [] : [`${entry}=${value}`];
  });
  return [...(await readEnvFiles(ctx, envFile)), ...given];
}
