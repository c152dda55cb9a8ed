import type { Command } from 'commander';
import type { ApiService, Client } from '../../client/index.ts';
import { invalid } from '../../lib/errors.ts';
import { whatDecides } from '../../model/schedules/autoscale.ts';
import type { ServiceMode } from '../../model/spec.ts';
import { parseUint } from '../../stack/file/values.ts';
import { retryOnConflict } from '../conflict.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { printWarnings } from '../output/warnings.ts';
import { isStalled } from './wait/outcome.ts';
import { addTimeoutOption, type WaitOptions, waitForServices } from './wait/progress.ts';
import { withStatus } from './wait/read-services.ts';
import type { Target as WaitTarget } from './wait/target.ts';

interface Options extends WaitOptions {
  readonly detach?: boolean;
}

interface Target {
  readonly name: string;
  readonly count: number;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('SERVICE=REPLICAS [SERVICE=REPLICAS...]')
    .argument('<targets...>')
    .option('-d, --detach', 'Exit immediately instead of waiting for the service to converge')
    .action((words: string[], options: Options) => scale(ctx, words.map(parseTarget), options));
  addTimeoutOption(command);
}

function parseTarget(word: string): Target {
  const at = word.indexOf('=');
  const name = word.slice(0, at);
  const amount = word.slice(at + 1);
  if (at < 1) throw new CliError(`Error: invalid scale specifier '${word}': use SERVICE=REPLICAS`);
  try {
    return { name, count: parseUint(amount) };
  } catch {
    throw new CliError(`Error: invalid replicas value ${amount}: ${name} needs a whole number of 0 or more`);
  }
}

async function scale(ctx: Context, targets: readonly Target[], options: Options): Promise<void> {
  const client = await ctx.client();
  const scaled: WaitTarget[] = [];
  for (const target of targets) {
    try {
      const { warnings, before } = await scaleOne(client, target);
      const status = before.UpdateStatus;
      printWarnings(ctx, { Warnings: warnings });
      ctx.stdout.write(`${target.name} scaled to ${target.count}\n`);
      const paused = status?.State === 'paused' || status?.State === 'rollback_paused';
      if (paused) ctx.stderr.write(`${target.name}: its update stays paused: ${status.Message ?? ''}\n`);
      scaled.push({ ref: target.name, before, staysPaused: isStalled(before) });
    } catch (error) {
      ctx.stderr.write(`${target.name}: ${describeError(error)}\n`);
      ctx.fail(1);
    }
  }
  if (options.detach !== true) await waitForServices(ctx, scaled, options);
}

interface Scaled {
  readonly warnings: readonly string[];
  readonly before: ApiService;
}

async function scaleOne(client: Client, target: Target): Promise<Scaled> {
  return retryOnConflict(async () => {
    const service = await withStatus(client, target.name);
    const refusal = whatDecides(service.Spec);
    if (refusal !== undefined) throw invalid(refusal);
    const spec = { ...service.Spec, Mode: scaledMode(service.Spec.Mode, target.count) };
    const { Warnings } = await client.services.update(service.ID, spec, { version: service.Version.Index });
    return { warnings: Warnings ?? [], before: service };
  });
}

function scaledMode(mode: ServiceMode, count: number): ServiceMode {
  if (mode.Replicated !== undefined) return { Replicated: { ...mode.Replicated, Replicas: count } };
  if (mode.ReplicatedJob !== undefined) return { ReplicatedJob: { ...mode.ReplicatedJob, TotalCompletions: count } };
  throw invalid('scale can only be used with replicated or replicated-job mode');
}
