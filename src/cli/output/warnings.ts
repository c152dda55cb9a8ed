import type { ApiInfo, ApiService } from '../../client/index.ts';
import { printableLines } from '../../lib/text.ts';
import type { Context } from '../context.ts';

export function printWarnings(ctx: Context, { Warnings }: { readonly Warnings?: readonly string[] | null }): void {
  for (const warning of Warnings ?? []) ctx.stderr.write(`WARNING: ${printableLines(warning)}\n`);
}

/** `services` must come from a list with `status`. */
export function printDataWarnings(ctx: Context, services: readonly ApiService[]): void {
  printWarnings(ctx, {
    Warnings: services.flatMap(({ Spec, Stopped }) => (Stopped ? `service ${Spec.Name} is stopped` : [])),
  });
  for (const { Spec, Schedule, ServiceStatus } of services) {
    if (Schedule?.Problem) printWarnings(ctx, { Warnings: [`job ${Spec.Name}: ${Schedule.Problem.Message}`] });
    const { DataWaits = [], DataCopies = [] } = ServiceStatus?.TsCluster ?? {};
    printWarnings(ctx, { Warnings: [...DataWaits, ...DataCopies] });
  }
}

/**
 * For commands that make this node a member. An unusual address is a warning only now, when it has
 * just been typed.
 */
export function printFirstWarnings(ctx: Context, info: ApiInfo): void {
  printWarnings(ctx, { Warnings: [...(info.Swarm.TsCluster?.AddressNotes ?? []), ...(info.Warnings ?? [])] });
}
