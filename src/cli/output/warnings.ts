import type { ApiInfo } from '../../client/index.ts';
import { printableLines } from '../../lib/text.ts';
import type { Context } from '../context.ts';

export function printWarnings(ctx: Context, { Warnings }: ApiInfo): void {
  for (const warning of Warnings ?? []) ctx.stderr.write(`WARNING: ${printableLines(warning)}\n`);
}

/**
 * For commands that make this node a member. An unusual address is a warning only now, when it has
 * just been typed.
 */
export function printFirstWarnings(ctx: Context, info: ApiInfo): void {
  printWarnings(ctx, { ...info, Warnings: [...(info.Swarm.TsCluster?.AddressNotes ?? []), ...(info.Warnings ?? [])] });
}
