/** What the health check says of a task that does not become healthy. Only its node knows. */
import type { TaskExplanation } from '../../model/messages/explain.ts';
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import { boundedOutput, outputField, slowStartMs } from '../../tasks/output.ts';
import { askContainerNode } from '../containers/node-facts.ts';
import { type ApiContext, freshView } from '../context.ts';

/**
 * The most tasks whose nodes are asked. Replicas mostly fail alike, and each task costs a question
 * to its node.
 */
const askedMax = 3;

/**
 * Adds the last failed health check as the output of a task that is slow to start, or that was
 * stopped while it was still starting.
 */
export async function addFailedCheck(context: ApiContext, task: Task): Promise<Task> {
  if (!isSlowToStart(task, context.clock.now())) return task;
  const last = (await askContainerNode(context, task)).log?.results.at(-1);
  if (last === undefined || last.exitCode === 0) return task;
  const healthCheck = last.output.trim() || `exit code ${last.exitCode}, without output`;
  return { ...task, output: boundedOutput({ log: '', healthCheck }) };
}

/**
 * Adds the last failed health check to the first few tasks of an explanation that are slow to
 * start.
 */
export function explainFailedChecks(
  context: ApiContext,
  explained: readonly TaskExplanation[],
): Promise<readonly TaskExplanation[]> {
  const view = freshView(context);
  const asked = explained
    .flatMap(({ ID }) => view.get('task', ID) ?? [])
    .filter((task) => isSlowToStart(task, context.clock.now()))
    .slice(0, askedMax);
  return Promise.all(
    explained.map(async (explanation) => {
      const task = asked.find(({ id }) => id === explanation.ID);
      return { ...explanation, ...(task && outputField((await addFailedCheck(context, task)).output)) };
    }),
  );
}

function isSlowToStart({ status, runningSince, meta }: Task, now: number): boolean {
  const wasStopped = status.state === TaskState.shutdown && status.container?.isChecked === true;
  const hasBegun = status.state === TaskState.starting || wasStopped;
  return hasBegun && runningSince === undefined && now - meta.createdAt >= slowStartMs;
}
