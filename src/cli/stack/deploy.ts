import { type Command, Option } from 'commander';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { printWarnings } from '../output/warnings.ts';
import { announceRoutes } from '../route/announce.ts';
import { addTimeoutOption, type WaitOptions, waitForServices } from '../service/progress.ts';
import { applyOperations } from './apply.ts';
import { type BuildOptions, buildStack } from './build.ts';
import { builderNames } from './builder.ts';
import { printPreview } from './diff.ts';
import { addPlanOptions, planDeploy } from './plan.ts';
import { readStack } from './read.ts';
import { findSavedVolumes } from './saved-volumes.ts';
import { summaryOf, summaryText } from './summary.ts';

interface Options extends BuildOptions, WaitOptions {
  readonly detach?: boolean;
}

export function define(command: Command, ctx: Context): void {
  addPlanOptions(command);
  command
    .option('--build', 'Build the images on this machine, send them to the managers, and wait')
    .addOption(
      new Option('--builder <name>', 'Build with this program instead of the first that works').choices(builderNames),
    )
    .option(
      '-d, --detach',
      'Exit immediately instead of waiting for the stack services to converge (default true, false with --build)',
    )
    .option('--dry-run', 'Show what would change, and change nothing')
    .option('-q, --quiet', 'Suppress progress output')
    .action((stack: string | undefined, options: Options) => deploy(ctx, stack, options));
  addTimeoutOption(command);
}

async function deploy(ctx: Context, stack: string | undefined, given: Options): Promise<void> {
  const options = given.build === true ? { detach: false, ...given } : given;
  if (options.builder !== undefined && options.build !== true) throw new CliError('Error: --builder needs --build');
  if (options.timeout !== undefined && options.detach !== false) {
    throw new CliError('Error: --timeout limits the wait, and a deploy waits only with --detach=false');
  }
  const read = await readStack(ctx, stack, options);
  const source = options.build === true ? await buildStack(ctx, read, options) : read;
  const planned = await planDeploy(ctx, source, options);
  const saved = await findSavedVolumes(ctx, planned);
  const summary = summaryOf(planned, saved);
  if (options.dryRun === true) {
    printPreview(ctx, summary);
    if (summary.some(({ Tasks }) => Tasks?.Created.some(({ NodeID }) => NodeID === ''))) ctx.fail(1);
    return;
  }
  if (options.quiet !== true) ctx.stdout.write(summaryText(summary));
  printWarnings(ctx, { Warnings: [...saved.values()].flat() });
  const targets = await applyOperations(ctx, planned);
  const specs = source.plan.services.map(({ spec }) => spec);
  const wait = () => waitForServices(ctx, targets, { ...options, named: true });
  await announceRoutes(ctx, specs, { ...options, output: ctx.stdout }, options.detach === false ? wait : undefined);
  if (options.detach === undefined && options.quiet !== true && targets.some((one) => !one.isUnchanged)) {
    ctx.stderr.write(
      `The services are being started in the background: watch them with \`tscluster stack ps ${source.stack}\`, or wait with --detach=false.\n`,
    );
  }
}
