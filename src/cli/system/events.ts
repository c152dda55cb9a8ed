import type { Command } from 'commander';
import type { ApiEvent, Filters } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import { eventTypes } from '../../model/messages/event.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collectFilter } from '../options.ts';
import { unescapeFormat } from '../output/table.ts';
import { compileTemplate } from '../output/template.ts';
import { secondsOf } from '../parse-time.ts';

interface Options {
  readonly filter?: Filters;
  readonly format?: string;
  readonly service?: string;
  readonly since?: string;
  readonly until?: string;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --filter <filter>', 'Filter output: type, event, node, service, task, network, ...', collectFilter)
    .option('--format <format>', `Output format: 'json' or a Go template`)
    .option('--service <service>', 'Only events of this service, its tasks and its containers')
    .option('--since <time>', 'Begin at this time (2013-01-02T13:23:37Z) or age (42m, 2d)')
    .option('--until <time>', 'End at this time or age (0s: do not wait for new events)')
    .action((options: Options) => showEvents(ctx, options));
}

/** Prints the events until the user interrupts, or the time of `--until` is reached. */
async function showEvents(ctx: Context, { filter = {}, format = '', service, ...times }: Options): Promise<void> {
  const text = lineOf(format);
  const seconds = (flag: 'since' | 'until') => times[flag] && secondsOf(times[flag], { flag, now: ctx.clock.now() });
  const period = { since: seconds('since'), until: seconds('until') };
  const services = service === undefined ? {} : { service: [service, ...(filter['service'] ?? [])] };
  const filters = { type: [...eventTypes], ...filter, ...services };
  const client = await ctx.client();
  const abort = new AbortController();
  const cancelInterrupt = ctx.onInterrupt(() => abort.abort());
  try {
    for await (const event of client.events(filters, abort.signal, period)) {
      if (event.message !== undefined) throw new CliError(`Error: ${event.message}`);
      ctx.stdout.write(`${text(event)}\n`);
    }
  } catch (error) {
    if (!abort.signal.aborted) throw error;
  } finally {
    cancelInterrupt();
  }
}

function lineOf(format: string): (event: ApiEvent) => string {
  if (format === '') return plain;
  if (format === 'json') return (event) => JSON.stringify(event);
  const template = compileTemplate(unescapeFormat(format));
  return (event) => template.render(event);
}

/** Formats an event as Docker's client does: `TIME TYPE ACTION ID (name=web, …)`. */
function plain({ Type = '', Action = '', Actor, timeNano = 0 }: ApiEvent): string {
  const attributes = Object.entries(Actor?.Attributes ?? {})
    .map(([key, value]) => `${key}=${value}`)
    .sort();
  const time = new Date(Math.round(timeNano / 1e6)).toISOString();
  return printable(`${time} ${Type} ${Action} ${Actor?.ID ?? ''} (${attributes.join(', ')})`);
}
