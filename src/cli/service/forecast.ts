import type { Forecast } from '../../model/messages/explain.ts';
import type { Context } from '../context.ts';
import { forecastText } from '../output/explain.ts';

/** Prints a forecast. The exit code is 1 when a task would find no node. */
export function showForecast(
  ctx: Context,
  { Warnings, Forecast: forecast }: { readonly Warnings?: readonly string[] | null; readonly Forecast: Forecast },
): void {
  for (const warning of Warnings ?? []) ctx.stderr.write(`${warning}\n`);
  ctx.stdout.write(forecastText(forecast));
  if (forecast.Created.some((task) => task.NodeID === '')) ctx.fail(1);
}
