import { isDeepStrictEqual } from 'node:util';
import type { Command } from 'commander';
import { printableLines } from '../../lib/text.ts';
import type { ServiceExplanation } from '../../model/messages/explain.ts';
import type { Problem, Way } from '../../model/problem.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { omitLastExit, serviceText } from '../output/explain.ts';
import { fetchProblems, renderProblem } from '../output/problems.ts';
import { getWidth } from '../output/screen.ts';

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
      const isForPeople = options.format === undefined && getWidth(ctx.stdout) !== undefined;
      const problems = await fetchProblems(ctx, isForPeople ? explanation.Findings : []);
      const rest = omitProblems(explanation, problems);
      ctx.stdout.write(
        formatted(explanation, options, () => serviceText(rest, ctx.clock.now(), getLayoutWidth(ctx, options))),
      );
      for (const problem of problems.values()) {
        const remedy = problem.remedy.filter(({ run }) => run !== `tscluster service explain ${explanation.Name}`);
        const text = omitLastExit(explanation, problem.text);
        ctx.stdout.write(`\n${renderProblem(ctx, ctx.stdout, { ...problem, text, remedy })}`);
      }
    });
}

/** Leaves out the findings and the advice that these problems will show. */
function omitProblems(explanation: ServiceExplanation, problems: ReadonlyMap<string, Problem>): ServiceExplanation {
  const shown = [...problems.values()].flatMap(({ outline }) => outline?.ways ?? []);
  const isShown = (way: Way) => shown.some((other) => isDeepStrictEqual(way, other));
  return {
    ...explanation,
    Findings: explanation.Findings.filter((text) => !problems.has(text)),
    Tasks: explanation.Tasks.map((task) =>
      task.Outline?.ways.every(isShown) ? { ...task, Outline: { ...task.Outline, ways: [] } } : task,
    ),
  };
}

/** Returns the width to fit. `--format` gets the same text as a pipe. */
export function getLayoutWidth({ stdout }: Context, { format }: ExplainOptions): number | undefined {
  return format === undefined ? getWidth(stdout) : undefined;
}

export function formatted(value: unknown, { format = 'text' }: ExplainOptions, text: () => string): string {
  if (format === 'json') return `${JSON.stringify(value)}\n`;
  if (format !== 'text') throw new CliError(`Error: unknown format "${format}", it must be text or json`);
  return printableLines(text());
}
