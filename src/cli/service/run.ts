import type { Command } from 'commander';
import { defined } from '../../lib/defined.ts';
import { isKind } from '../../lib/errors.ts';
import { printable } from '../../lib/text.ts';
import { checkTerminal, execute } from '../container/exec.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { Display } from '../output/display.ts';
import { waitUntil } from '../waiting.ts';
import { noteHeldRelease } from './held-release.ts';
import { runJob } from './run-job.ts';

interface Options {
  readonly entrypoint?: string;
  readonly interactive?: true;
  readonly tty?: true;
}

const pollMs = 100;
const comingStates = ['new', 'allocated', 'pending', 'assigned', 'accepted', 'preparing', 'ready'];

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SERVICE[.SLOT] [--] [COMMAND] [ARG...]')
    .argument('<service>')
    .argument('[command...]')
    .option('--entrypoint <program>', "Run this program instead of the service's entrypoint")
    .option('-i, --interactive', 'Pass standard input to the command')
    .option('-t, --tty', 'Allocate a pseudo-TTY')
    .action((service: string, words: string[], options: Options) =>
      run(ctx, service, words[0] === '--' ? words.slice(1) : words, options),
    );
}

async function run(ctx: Context, service: string, Args: readonly string[], options: Options): Promise<void> {
  if (Args.length === 0 && !options.entrypoint) {
    const found = service.includes('.') ? undefined : await (await ctx.client()).services.inspect(service);
    if (found?.Schedule && !options.interactive && !options.tty) return runJob(ctx, found);
    // The service's own command would start a second server on its files.
    throw new CliError(`Error: name a command: tscluster service run ${service} -- COMMAND`);
  }
  const [Tty, OpenStdin] = [options.tty === true, options.interactive === true];
  checkTerminal(ctx, Tty && OpenStdin);
  const { services } = await ctx.client();
  const { ID } = await services.createOneOff(service, {
    Args,
    Tty,
    OpenStdin,
    ...defined({ Entrypoint: options.entrypoint }),
  });
  try {
    await noteHeldRelease(ctx, service);
    await execute(ctx, { container: await startingTask(ctx, ID), args: [], options: { ...options, detachKeys: [] } });
  } finally {
    await services.remove(ID).catch(() => {}); // the managers remove it too, a moment later
  }
}

/** The leader removes a one-off that finds no node, which ends this wait. */
async function startingTask(ctx: Context, serviceId: string): Promise<string> {
  const { tasks } = await ctx.client();
  let reason = '';
  const failure = () => new CliError(`Error: the command did not start: ${reason || 'its task was removed'}`);
  // The command is not started in the background, so there is nothing to say of that.
  const wait = { see: 'tscluster ps', display: new Display(ctx, true), pollMs };
  return waitUntil(ctx, wait, async () => {
    const [task] = await tasks.list({ service: [serviceId] }).catch((error: unknown) => {
      throw isKind(error, 'not_found') ? failure() : error;
    });
    const { State = 'new', Err = '' } = task?.Status ?? {};
    if (task !== undefined && State === 'starting') return task.ID;
    const isNews = Err !== '' && printable(Err) !== reason;
    if (isNews) reason = printable(Err);
    if (!comingStates.includes(State)) throw failure();
    if (isNews) ctx.stderr.write(`waiting: ${reason}\n`);
    return undefined;
  });
}
