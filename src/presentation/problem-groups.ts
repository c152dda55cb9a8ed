/** Puts what waits for a dead node under that node's problem, so that it is told once. Pure. */

import { type Problem, stepText, type Way } from '../model/problem.ts';
import { outlineProblem } from '../model/problem-text.ts';

export interface ProblemGroup {
  readonly problem: Problem;
  /** The problems of services that its remedy ends too. */
  readonly effects: readonly Problem[];
}

export function groupByDeadNode(problems: readonly Problem[]): readonly ProblemGroup[] {
  const groups = problems.map((problem) => ({ problem, effects: [] as Problem[] }));
  const deaths = groups.filter(({ problem }) => problem.code === 'node-down');
  return groups.filter(({ problem }) => {
    const ways = problem.subject.kind === 'service' ? outlineProblem(problem).ways : [];
    const cause = deaths.find((death) => ways.some((way) => isRemedyOf(death.problem, way)));
    cause?.effects.push(problem);
    return cause === undefined;
  });
}

export function isRemedyOf({ remedy }: Problem, { steps }: Way): boolean {
  return steps.length > 0 && steps.map(stepText).join() === remedy.map(stepText).join();
}
