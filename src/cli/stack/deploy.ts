import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { addTimeoutOption, type WaitOptions, waitForServices } from '../service/progress.ts';
import { applyOperations } from './apply.ts';
import { printPreview } from './diff.ts';
import { addPlanOptions, type PlanOptions, planDeploy, readStack } from './plan.ts';
import { summaryOf, summaryText } from './summary.ts';

interface Options extends PlanOptions, WaitOptions {
  readonly detach?: boolean;
  readonly dryRun?: boolean;
}

export function define(command: Command, ctx: Context): void {
  addPlanOptions(command);
  command
    .option('-d, --detach', 'Exit immediately instead of waiting for the stack services to converge (default true)')
    .option('--dry-run', 'Show what would change, and change nothing')
    .option('-q, --quiet', 'Suppress progress output')
    .action((stack: string, options: Options) => deploy(ctx, stack, options));
  addTimeoutOption(command);
}

async function deploy(ctx: Context, stack: string, options: Options): Promise<void> {
  if (options.timeout !== undefined && options.detach !== false) {
    throw new CliError('Error: --timeout limits the wait, and a deploy waits only with --detach=false');
  }
  const source = await readStack(ctx, stack, options);
  const planned = await planDeploy(ctx, source, options);
  const summary = summaryOf(planned);
  if (options.dryRun === true) {
    printPreview(ctx, summary);
    if (summary.some(({ Tasks }) => Tasks?.Created.some(({ NodeID }) => NodeID === ''))) ctx.fail(1);
    return;
  }
  if (options.quiet !== true) ctx.stdout.write(summaryText(summary));
  const targets = await applyOperations(ctx, planned);
  if (options.detach === false) await waitForServices(ctx, targets, { ...options, named: true });
  else if (options.detach === undefined && options.quiet !== true && targets.some((one) => !one.isUnchanged)) {
    ctx.stderr.write(
      `The services are being started in the background: watch them with \`tscluster stack ps ${stack}\`, or wait with --detach=false.\n`,
    );
  }
}
