import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { getWidth } from '../output/screen.ts';
import { describeUsageError } from '../usage.ts';
import { markStaleBuilds } from './build/stale-builds.ts';
import { addPlanOptions, type PlanOptions } from './deploy/plan.ts';
import { prepareDeploy } from './deploy/prepare.ts';
import { printNotices } from './deploy/print-notices.ts';
import { summaryText } from './deploy/summary.ts';

interface Options extends PlanOptions {
  readonly format?: string;
}

/** The exit code of an error. As with diff(1), 1 means that there are differences. */
const errorCode = 2;

export function define(command: Command, ctx: Context): void {
  addPlanOptions(command);
  command
    .option('--format <format>', `Output format: 'json'`)
    .exitOverride((error) => {
      if (error.exitCode === 0) throw error;
      throw new CliError(describeUsageError(command, error), errorCode);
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
  const { source, entries: planned, notices } = await prepareDeploy(ctx, stack, { ...options, isDiff: true });
  const entries = await markStaleBuilds(ctx, source, planned);
  ctx.stdout.write(format === undefined ? summaryText(entries, getWidth(ctx.stdout)) : `${JSON.stringify(entries)}\n`);
  printNotices(ctx, notices);
  // A network cannot change, so only its note shows that it differs from the file.
  if (entries.some(({ Action, Kind, Note }) => Action !== 'unchanged' || (Kind === 'network' && Note))) ctx.fail(1);
}
