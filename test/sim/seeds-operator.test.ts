/** The seeds are fixed, so that a failure is about the change. `seeds-client.test.ts` tries new ones. */
import { expect, onTestFinished, test, vi } from 'vitest';
import * as restorePlan from '../../src/manager/backups/restore-plan.ts';
import * as problems from '../../src/problems/services.ts';
import { isOnNode } from '../../src/tasks/task.ts';
import { pairs } from './operator/overlaps.ts';
import { firstSeeds, play, type Result } from './seeds.ts';
import { invariants } from './violations.ts';

const withRarePairs = [46, 71, 90, 195];
const seeds = [...new Set([...firstSeeds(15, true), ...withRarePairs])];
const results = new Map<number, Promise<Result>>();

function resultOf(seed: number): Promise<Result> {
  const result = results.get(seed) ?? play(seed);
  results.set(seed, result);
  return result;
}

test.each(seeds)('an operator keeps all data among all faults (seed %i)', async (seed) => {
  expect((await resultOf(seed)).failure).toBeUndefined();
});

test('each listed pair of operations overlaps on one of those seeds', async () => {
  const seen = new Set<string>();
  for (const seed of seeds) for (const pair of (await resultOf(seed)).overlaps) seen.add(pair);
  expect(pairs.map((pair) => pair.join(' and ')).filter((pair) => !seen.has(pair))).toEqual([]);
});

test('the operator notices problems that offer an empty start, but not the backup', async () => {
  const { serviceProblems } = problems;
  const hide = (text: string) => text.replaceAll('tscluster volume restore', 'nothing');
  const spy = vi.spyOn(problems, 'serviceProblems').mockImplementation((...args) => {
    const problemsOf = serviceProblems(...args);
    return (service) => JSON.parse(hide(JSON.stringify(problemsOf(service))));
  });
  onTestFinished(() => spy.mockRestore());
  expect((await play(25)).failure).toContain(invariants.loses);
});

test('the operator notices a restore that stops all tasks of its node', async () => {
  const spy = vi
    .spyOn(restorePlan, 'listTasksInTheWay')
    .mockImplementation((view, { to }) => [...view.tasksOfNode(to)].filter(isOnNode));
  onTestFinished(() => spy.mockRestore());
  expect((await play(90)).failure).toContain(invariants.stops);
});
