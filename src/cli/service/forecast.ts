import { printable } from '../../lib/text.ts';
import type { Forecast } from '../../model/messages/explain.ts';
import { showChange, type ValueOptions } from '../../model/services/change-text.ts';
import { diffSpecs } from '../../model/services/spec-diff.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { networkNames } from '../../stack/deploy/operations.ts';
import type { Context, Output } from '../context.ts';
import { forecastText } from '../output/explain.ts';
import { getWidth } from '../output/screen.ts';
import { printWarnings } from '../output/warnings.ts';

/** Prints a forecast. The exit code is 1 when a task would find no node. */
export function showForecast(
  ctx: Context,
  { Warnings, Forecast: forecast }: { readonly Warnings?: readonly string[] | null; readonly Forecast: Forecast },
): void {
  printWarnings(ctx, { Warnings });
  ctx.stdout.write(forecastText(forecast, getWidth(ctx.stdout)));
  if (forecast.Created.some(({ MayDiffer }) => MayDiffer))
    ctx.stderr.write('Several nodes fit, so the tasks may get others than these.\n');
  if (forecast.Created.some((task) => task.NodeID === '')) ctx.fail(1);
}

export async function printChanges(
  ctx: Context,
  output: Output,
  [before, after]: readonly [ServiceSpec, ServiceSpec],
  options: ValueOptions,
): Promise<void> {
  const hasNetworks = [before, after].some(({ TaskTemplate }) => TaskTemplate.Networks !== undefined);
  const networks = hasNetworks ? await (await ctx.client()).networks.list() : [];
  for (const change of diffSpecs(before, after, networkNames(networks)))
    output.write(`${printable(showChange(change, options).Text)}\n`);
}
