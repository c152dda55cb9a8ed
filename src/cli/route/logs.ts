import type { Command } from 'commander';
import { sleep } from '../../lib/clock.ts';
import { isKind } from '../../lib/errors.ts';
import { printable } from '../../lib/text.ts';
import type { ApiLoggedRequest, ApiRouteLog } from '../../model/messages/routes.ts';
import { isSearch } from '../../model/route-log.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { readPeriod } from '../moment.ts';
import { duration } from '../options.ts';
import { printWarnings } from '../output/warnings.ts';

const pollMs = 1_000;
/** Enough for an election. */
const failuresMax = 30;

interface Options {
  readonly follow?: boolean;
  readonly since?: string;
  /** In nanoseconds. */
  readonly slowerThan?: number;
  readonly status?: string;
  readonly until?: string;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [HOST]')
    .argument('[host]')
    .option('-f, --follow', 'Follow log output')
    .option('--since <time>', 'Show requests since timestamp (2013-01-02T13:23:37Z) or relative (42m for 42 minutes)')
    .option('--slower-than <duration>', 'Show only requests that took longer (ms|s|m|h)', duration)
    .option('--status <status>', 'Show only this status (502) or class (5xx)')
    .option('--until <time>', 'Show requests before timestamp or relative time')
    .action((host: string | undefined, options: Options) => show(ctx, host ?? '', options));
}

async function show(ctx: Context, host: string, options: Options): Promise<void> {
  const { follow, status, slowerThan } = options;
  const slowerThanMs = slowerThan === undefined ? undefined : Math.floor(slowerThan / 1e6);
  const filter = { host, status, slowerThanMs, ...readPeriod(options, ctx.clock.now()) };
  const { routes } = await ctx.client();
  let log = await routes.logs(filter).catch((error: unknown) => {
    throw isKind(error, 'not_found') ? new CliError('Error: this manager keeps no log of routes: upgrade it') : error;
  });
  if (isSearch(filter) && log.Omissions === undefined)
    throw new CliError('Error: this manager does not know --since, --until and --slower-than: upgrade it');
  print(ctx, log, []);
  printWarnings(ctx, { Warnings: log.Omissions ?? [] });
  if (follow !== true) return;
  for (let failures = 0; ; ) {
    await sleep(ctx.clock, pollMs);
    const { Cursor, Warnings } = log;
    try {
      log = await routes.logs({ ...filter, after: Cursor });
      failures = 0;
    } catch (error) {
      if (!isKind(error, 'unavailable') || ++failures === failuresMax) throw error;
      log = { Requests: [], Cursor, Warnings: [describeError(error)] };
    }
    print(ctx, log, Warnings);
  }
}

function print(ctx: Context, { Requests, Warnings }: ApiRouteLog, told: readonly string[]): void {
  for (const request of Requests) ctx.stdout.write(`${printable(lineOf(request))}\n`);
  printWarnings(ctx, { Warnings: Warnings.filter((warning) => !told.includes(warning)) });
}

function lineOf(request: ApiLoggedRequest): string {
  const { Time, Client, Method, Host, Path, Status, DurationMs, Task = '-', Reason } = request;
  const words = [Time, request.Proxy, Client, Method, Host + Path, Status, `${DurationMs}ms`, Task];
  return words.join(' ') + (Reason === undefined ? '' : ` (${Reason})`);
}
