/** Problems as a terminal shows them. A pipe gets one line for each, which scripts may read. */

import { asSentence, printable } from '../../lib/text.ts';
import { outlineProblem } from '../../model/outline.ts';
import { type Problem, type RemedyStep, stepText } from '../../model/problem.ts';
import type { Context, Output } from '../context.ts';
import { getWidth, hasColour, paint, wrapWords } from './screen.ts';

export type ShownProblem = Pick<Problem, 'level' | 'text' | 'remedy' | 'outline'>;

const textIndent = '  ';
/** Only commands stand this far in, so no quoted text can pass for one. */
const commandIndent = '      ';

/** Returns the sentence, and below it the ways on. Commands stay whole, to be copied. */
export function renderProblem({ env }: Pick<Context, 'env'>, output: Output, problem: ShownProblem): string {
  const { summary, ways } = outlineProblem(problem);
  const width = (getWidth(output) ?? Number.POSITIVE_INFINITY) - textIndent.length;
  const wrap = (text: string) => wrapWords(printable(text).match(/\S+/g) ?? [], width);
  const label = `${problem.level.toUpperCase()}:`;
  const head = wrap(`${label} ${summary}`).join(`\n${textIndent}`);
  const lines = ways.flatMap(({ text, steps }) => [
    ...wrap(asSentence(text !== '' && steps.length > 0 ? `${text}:` : text)).map((line) => textIndent + line),
    ...steps.map(renderStep),
  ]);
  return `${[hasColour(output, env) ? head.replace(label, paint(label, problem.level)) : head, ...lines].join('\n')}\n`;
}

function renderStep(step: RemedyStep): string {
  return commandIndent + printable(stepText(step));
}

/**
 * Fetches the problems of which an answer has only the texts. A worker has no list,
 * and a problem may have ended since, so some may be missing.
 */
export async function fetchProblems(
  ctx: Context,
  output: Output,
  texts: readonly string[],
): Promise<ReadonlyMap<string, Problem>> {
  if (texts.length === 0 || getWidth(output) === undefined) return new Map();
  const problems = await (await ctx.client()).problems().catch(() => []);
  return new Map(problems.filter(({ text }) => texts.includes(text)).map((problem) => [problem.text, problem]));
}
