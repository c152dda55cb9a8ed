import type { ApiInfo, ApiService } from '../../client/index.ts';
import { problemsIn } from '../../legacy/answers.ts';
import { printable, printableLines } from '../../lib/text.ts';
import type { Problem } from '../../model/problem.ts';
import { stepText } from '../../model/problem.ts';
import type { Context } from '../context.ts';

export function printWarnings(ctx: Context, { Warnings }: { readonly Warnings?: readonly string[] | null }): void {
  for (const warning of Warnings ?? []) ctx.stderr.write(`WARNING: ${printableLines(warning)}\n`);
}

/** `services` must come from a list with `status`. */
export function printProblems(ctx: Context, services: readonly ApiService[]): void {
  // A network's problem is that of all its services.
  printWarnings(ctx, { Warnings: [...new Set(services.flatMap(problemsIn).map(problemLine))] });
}

export function problemLine({ text, remedy: [first] }: Problem): string {
  return printable(first === undefined ? text : `${text}; see "${stepText(first)}"`);
}

/**
 * For commands that make this node a member. An unusual address is a warning only now, when it has
 * just been typed.
 */
export function printFirstWarnings(ctx: Context, info: ApiInfo): void {
  printWarnings(ctx, { Warnings: [...(info.Swarm.TsCluster?.AddressNotes ?? []), ...(info.Warnings ?? [])] });
}
