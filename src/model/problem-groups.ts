/**
 * Groups the problem of a dead node with the problems of the services that wait for it. Every view
 * reports the outage before it offers the node's removal. Pure.
 */

import { type Problem, stepText, type Way } from './problem.ts';
import { outlineProblem } from './problem-text.ts';

export interface ProblemGroup {
  readonly problem: Problem;
  /** The problems of services that the remedy of `problem` ends too. */
  readonly effects: readonly Problem[];
}

/**
 * Puts the problems of services that wait for a dead node under that node's problem, so that the
 * outage is reported once.
 */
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

/**
 * Orders a list for views without groups. If a node is down, the services that are down or wait for
 * that node come first, because its problem offers a removal that may give their data up.
 */
export function putOutagesFirst(problems: readonly Problem[]): readonly Problem[] {
  if (!problems.some(({ code }) => code === 'node-down')) return problems;
  const effects = new Set(groupByDeadNode(problems).flatMap((group) => group.effects));
  const isOutage = (one: Problem) => effects.has(one) || (one.subject.kind === 'service' && one.level === 'critical');
  return problems.toSorted((one, other) => Number(isOutage(other)) - Number(isOutage(one)));
}

function isRemedyOf({ remedy }: Problem, { steps }: Way): boolean {
  return steps.length > 0 && steps.map(stepText).join() === remedy.map(stepText).join();
}
