import type { Command } from 'commander';
import { type LogFrame, readFrameBatches } from '../../client/index.ts';
import { defined } from '../../lib/defined.ts';
import { writeTo } from '../../lib/write-to.ts';
import type { Context } from '../context.ts';
import { secondsOf } from '../parse-time.ts';
import { checkTail } from '../service/logs/logs.ts';

interface Options {
  readonly follow?: true;
  readonly since?: string;
  readonly tail?: string;
  readonly timestamps?: true;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] CONTAINER')
    .argument('<container>')
    .option('-f, --follow', 'Follow log output')
    .option('--since <time>', 'Show logs since timestamp (2013-01-02T13:23:37Z) or relative (42m for 42 minutes)')
    .option('-n, --tail <lines>', 'Number of lines to show from the end of the logs, or "all"')
    .option('-t, --timestamps', 'Show timestamps')
    .action(async (name: string, options: Options) => void (await showContainerLogs(ctx, name, options)));
}

/**
 * Prints the logs of a container. Resolves to false if the user has left with Ctrl-C, or the caller
 * has aborted `leave`.
 */
export async function showContainerLogs(
  ctx: Context,
  name: string,
  options: Options,
  leave = new AbortController(),
): Promise<boolean> {
  checkTail(options.tail);
  const client = await ctx.client();
  const { Id, Config } = await client.containers.inspect(name);
  const cancelInterrupt = ctx.onInterrupt(() => leave.abort());
  const { follow, tail, timestamps, since } = options;
  const from = since === undefined ? {} : { since: secondsOf(since, { flag: 'since', now: ctx.clock.now() }) };
  const query = { ...defined({ follow, tail, timestamps }), ...from };
  try {
    if (Config.Tty) {
      for await (const chunk of client.rawLogs('containers', Id, query, leave.signal)) await writeTo(ctx.stdout, chunk);
    } else {
      for await (const frames of readFrameBatches(client.rawLogs('containers', Id, query, leave.signal)))
        await printFrames(ctx, frames);
    }
  } catch (error) {
    if (!leave.signal.aborted) throw error;
  } finally {
    cancelInterrupt();
  }
  return !leave.signal.aborted;
}

/** Prints log frames. Consecutive frames of the same stream go out in one write. */
async function printFrames(ctx: Context, frames: readonly LogFrame[]): Promise<void> {
  const payloads: Buffer[] = [];
  for (const [at, { stream, payload }] of frames.entries()) {
    payloads.push(payload);
    if (frames[at + 1]?.stream !== stream) await writeTo(ctx[stream], Buffer.concat(payloads.splice(0)));
  }
}
