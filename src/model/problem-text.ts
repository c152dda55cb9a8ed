/**
 * Presents a problem as people read it: one short sentence, and then the ways to proceed. Commands
 * are never taken from a text, since texts quote users, nodes and registries. Pure.
 */

import type { Outline, Problem, Way } from './problem.ts';

/**
 * A piece of advice. Advice that names commands has them both in `text` and, separately, in `ways`.
 */
export type Advice = string | { readonly text: string; readonly ways: readonly Way[] };

/** What is wrong and what to do, in the two forms that a problem has. */
export type Advised = Required<Pick<Problem, 'text' | 'outline'>>;

/** With a label before it, a summary of this length fills a line of 80 columns. */
const summaryCharsMax = 70;
/** A summary with fewer words would only name the subject, as in `node n1: …`. */
const summaryWordsMin = 3;

/**
 * Returns the outline of any problem. A long summary is cut after its first clause, and the rest
 * becomes a remark before the other ways.
 */
export function outlineProblem({ text, remedy, outline }: Pick<Problem, 'text' | 'remedy' | 'outline'>): Outline {
  const { summary, ways } = outline ?? { summary: text, ways: remedy.length > 0 ? [{ text: '', steps: remedy }] : [] };
  const end = summary.length > summaryCharsMax ? findClauseEnd(summary) : undefined;
  if (end === undefined) return { summary, ways };
  return { summary: summary.slice(0, end), ways: [makeWay(summary.slice(end + 2)), ...ways] };
}

/** Finds the mark that ends the first clause, outside of quotes and brackets. */
function findClauseEnd(text: string): number | undefined {
  return [...text.matchAll(/"[^"]*"|\([^()]*\)|([:;.]) /g)].find(
    ({ 1: mark, index }) => mark !== undefined && text.slice(0, index).split(' ').length >= summaryWordsMin,
  )?.index;
}

/** Makes a way whose commands run wherever the user runs commands. */
export function makeWay(text: string, ...commands: readonly string[]): Way {
  return { text, steps: commands.map((run) => ({ run })) };
}

/** Makes the advice to run one command. `cost` names the command's side effects. */
export function offerCommand(purpose: string, command: string, cost?: string): Advice {
  const aside = cost === undefined ? '' : ` (${cost})`;
  return { text: `${purpose}: ${command}${aside}`, ways: [makeWay(purpose + aside, command)] };
}

/** Makes a way as {@link makeWay} does, and records that following it may cost data. */
export function makeLossyWay(text: string, ...commands: readonly string[]): Way {
  return { ...makeWay(text, ...commands), losesData: true };
}

/** Records that following the advice may cost data. */
export function markLossy(advice: Advice): Advice {
  const { text, ways } = expandAdvice(advice);
  return { text, ways: ways.map((way) => ({ ...way, losesData: true })) };
}

/**
 * Adds each piece of advice once, in the given order, except that what keeps all data comes first.
 */
export function addAdvice(summary: string, advice: readonly Advice[]): Advised {
  const distinct = [...new Map(advice.map(expandAdvice).map((piece) => [piece.text, piece])).values()];
  const pieces = putSafeFirst(distinct, ({ ways }) => ways[0]);
  const ways = pieces.flatMap((piece) => piece.ways);
  return {
    text: [summary, ...pieces.map(({ text }) => text)].join('; '),
    outline: { summary, ways: putSafeFirst(ways, (way) => way) },
  };
}

/** Returns the text and the ways of any piece of advice. */
export function expandAdvice(advice: Advice): Exclude<Advice, string> {
  return typeof advice === 'string' ? { text: advice, ways: [makeWay(advice)] } : advice;
}

/** Whether the way has commands, and these keep all data. */
export function isSafeWay({ steps, losesData }: Way): boolean {
  return steps.length > 0 && losesData !== true;
}

/**
 * Moves the safe ways before the first way that loses data. A remark stays behind the way that it
 * follows.
 */
function putSafeFirst<Item>(items: readonly Item[], getWay: (item: Item) => Way | undefined): readonly Item[] {
  const ways = items.map(getWay);
  const firstLoss = ways.findIndex((way) => way?.losesData);
  const isEarly = ways.map((way, at) => firstLoss < 0 || at < firstLoss || (way !== undefined && isSafeWay(way)));
  return [...items.filter((_, at) => isEarly[at]), ...items.filter((_, at) => !isEarly[at])];
}
