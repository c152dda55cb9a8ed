import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { addPlanOptions, type PlanOptions, planDeploy } from './plan.ts';
import { readStack } from './read.ts';
import { findSavedVolumes } from './saved-volumes.ts';
import { type Entry, summaryOf, summaryText } from './summary.ts';

interface Options extends PlanOptions {
  readonly format?: string;
}

/** As with diff(1), 1 means that there are differences. */
const errorCode = 2;

export function define(command: Command, ctx: Context): void {
  addPlanOptions(command);
  command
    .option('--format <format>', `Output format: 'json'`)
    .exitOverride((error) => {
      if (error.exitCode === 0) throw error;
      throw new CliError(`${error.message}\nSee 'tscluster stack diff --help'.`, errorCode);
    })
    .action((stack: string | undefined, options: Options) =>
      diff(ctx, stack, options).catch((error: unknown) => {
        throw new CliError(error instanceof CliError ? error.message : describeError(error), errorCode);
      }),
    );
}

async function diff(ctx: Context, stack: string | undefined, options: Options): Promise<void> {
  const { format } = options;
  if (format !== undefined && format !== 'json') throw new CliError(`Error: unknown format "${format}": use json`);
  const planned = await planDeploy(ctx, await readStack(ctx, stack, options), options);
  const entries = summaryOf(planned, await findSavedVolumes(ctx, planned));
  if (format === undefined) printPreview(ctx, entries);
  else ctx.stdout.write(`${JSON.stringify(entries)}\n`);
  if (entries.some(({ Action }) => Action !== 'unchanged')) ctx.fail(1);
}

export function printPreview(ctx: Context, entries: readonly Entry[]): void {
  ctx.stdout.write(summaryText(entries));
  for (const { Name, Warnings } of entries) for (const warning of Warnings) ctx.stderr.write(`${Name}: ${warning}\n`);
}
