/**
 * Problems as a terminal shows them. A pipe gets one line for each problem, which scripts may read.
 */

import { asSentence, printable } from '../../lib/text.ts';
import { type Problem, type RemedyStep, stepText, type Way } from '../../model/problem.ts';
import { makeWay, outlineProblem } from '../../model/problem-text.ts';
import { humanDuration } from '../../model/values/duration.ts';
import type { Context, Output } from '../context.ts';
import { getWidth, hasColour, paint, wrapText } from './screen.ts';

export type ShownProblem = Pick<Problem, 'level' | 'text' | 'remedy' | 'outline' | 'since'>;

const textIndent = '  ';
/** Only commands are indented this far, so no quoted text can pass for a command. */
const commandIndent = '      ';

/**
 * Renders a problem: its sentence, and below that when it began and the ways to fix it. Commands
 * are never wrapped, so that they can be copied.
 */
export function renderProblem(
  { env, clock }: Pick<Context, 'env' | 'clock'>,
  output: Output,
  problem: ShownProblem,
): string {
  const { summary, ways } = outlineProblem(problem);
  const width = getWidth(output) ?? Number.POSITIVE_INFINITY;
  const label = `${problem.level.toUpperCase()}:`;
  const head = wrapText(`${label} ${summary}`, width - textIndent.length).join(`\n${textIndent}`);
  const start = problem.since === undefined ? [] : [makeWay(describeStart(problem.since, clock.now()))];
  // Remarks before the first command continue the sentence, so the start time comes after them.
  const firstCommand = ways.findIndex(({ steps }) => steps.length > 0);
  const lines = renderWays(ways.toSpliced(firstCommand < 0 ? ways.length : firstCommand, 0, ...start), width);
  return `${[hasColour(output, env) ? head.replace(label, paint(label, problem.level)) : head, ...lines].join('\n')}\n`;
}

function describeStart(since: number, now: number): string {
  return `it began ${humanDuration(Math.max(now - since, 0)).toLowerCase()} ago`;
}

/** Renders the ways to fix a problem as indented lines. */
export function renderWays(ways: readonly Way[], width: number): readonly string[] {
  return ways.flatMap(({ text, steps }) => {
    const sentence = asSentence(text !== '' && steps.length > 0 ? `${text}:` : text);
    return [
      ...wrapText(sentence, width - textIndent.length).map((line) => textIndent + line),
      ...steps.map(renderStep),
    ];
  });
}

function renderStep(step: RemedyStep): string {
  return commandIndent + printable(stepText(step));
}

/**
 * Fetches the problems of which an answer has only the texts. Some may be missing from the result:
 * a worker has no list of problems, and a problem may have ended since.
 */
export async function fetchProblems(ctx: Context, texts: readonly string[]): Promise<ReadonlyMap<string, Problem>> {
  if (texts.length === 0) return new Map();
  const problems = await (await ctx.client()).problems().catch(() => []);
  return new Map(problems.filter(({ text }) => texts.includes(text)).map((problem) => [problem.text, problem]));
}
