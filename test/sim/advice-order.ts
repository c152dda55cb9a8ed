/** Checks that advice which loses data never stands before advice which does not. */
import { isDeepStrictEqual } from 'node:util';
import type { Problem } from '../../src/model/problem.ts';
import { isSafeWay, outlineProblem } from '../../src/model/problem-text.ts';

/** These always may cost data. The list only notices a way on which somebody has forgotten `losesData`. */
const lossyCommands = /^tscluster (node rm|volume (rm|prune|restore|import)|task move|image rm|stack rm .*--volumes)\b/;

/** Says what is wrong with the order of the problem's advice, for people or in a pipe. Undefined: nothing. */
export function findUnsafeOrder(problem: Problem): string | undefined {
  const { ways } = outlineProblem(problem);
  const complain = (fault: string) => `${problem.code}: ${fault}, in: ${problem.text}`;
  const safe = ways.filter(isSafeWay).flatMap(({ steps }) => steps);
  const lossy = ways.filter(({ losesData }) => losesData).flatMap(({ steps }) => steps);
  const unmarked = safe.find(({ run }) => lossyCommands.test(run));
  if (unmarked !== undefined) return complain(`"${unmarked.run}" lacks losesData`);
  const firstLoss = ways.findIndex(({ losesData }) => losesData);
  const late = firstLoss < 0 ? undefined : ways.slice(firstLoss).find(isSafeWay);
  if (late !== undefined) return complain(`"${late.steps[0].run}" follows a way that loses data`);
  const [first] = problem.remedy;
  if (safe.length > 0 && lossy.some((step) => isDeepStrictEqual(step, first)))
    return complain(`its remedy begins with "${first.run}", which loses data`);
  const locate = (parts: readonly string[]) =>
    parts.map((part) => problem.text.toLowerCase().indexOf(part.toLowerCase())).filter((at) => at > 0);
  // A pipe gets the text, which names a safe way by its command or only by its purpose.
  const safePlaces = locate([...safe.map(({ run }) => run), ...ways.filter(isSafeWay).map(({ text }) => text)]);
  if (Math.min(...locate(lossy.map(({ run }) => run))) < Math.max(...safePlaces))
    return complain('the text names a safe way after one that loses data');
  return undefined;
}
