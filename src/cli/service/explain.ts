import type { Command } from 'commander';
import { printableLines } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { serviceText } from '../output/explain.ts';
import { fetchProblems, renderProblem } from '../output/problems.ts';

export interface ExplainOptions {
  readonly format?: string;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SERVICE')
    .argument('<service>')
    .option('--format <format>', 'Output format: "text" or "json"')
    .action(async (name: string, options: ExplainOptions) => {
      const explanation = await (await ctx.client()).services.explain(name);
      // On a terminal, the findings that are problems come last, with their commands.
      const problems = await fetchProblems(ctx, ctx.stdout, options.format === undefined ? explanation.Findings : []);
      const rest = { ...explanation, Findings: explanation.Findings.filter((text) => !problems.has(text)) };
      ctx.stdout.write(formatted(explanation, options, () => serviceText(rest, ctx.clock.now())));
      for (const problem of problems.values()) {
        const remedy = problem.remedy.filter(({ run }) => run !== `tscluster service explain ${explanation.Name}`);
        ctx.stdout.write(`\n${renderProblem(ctx, ctx.stdout, { ...problem, remedy })}`);
      }
    });
}

export function formatted(value: unknown, { format = 'text' }: ExplainOptions, text: () => string): string {
  if (format === 'json') return `${JSON.stringify(value)}\n`;
  if (format !== 'text') throw new CliError(`Error: unknown format "${format}", it must be text or json`);
  return printableLines(text());
}
