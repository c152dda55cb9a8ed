/** Reads from the tasks of a run whether it is over, and how it went. Pure. */
import { defined } from '../../../lib/defined.ts';
import { jobSizeOf } from '../../../model/defaults.ts';
import type { Node, Service, Task } from '../../../model/objects.ts';
import type { Run, RunEnd } from '../../../model/schedules/runs.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { TaskState } from '../../../model/task-state.ts';
import { formatDuration } from '../../../model/values/duration.ts';
import type { ClusterView } from '../../../model/view.ts';
import { isGlobal, type SlotTasks, slotsOf } from '../../../tasks/slot.ts';
import { endedByItself, isLiveOn } from '../../../tasks/task.ts';
import { jobSlotOf } from '../reconcile/job.ts';
import { globalIntent } from '../reconcile/mode.ts';

const reasonCharsMax = 300;

interface Context {
  readonly service: Service;
  readonly view: ClusterView;
  readonly now: number;
}

/** Returns how a scheduled run has ended, or undefined if it goes on. */
export function endOfRun({ iteration, startedAt, isRestored }: Run, context: Context): RunEnd | undefined {
  const { service, view, now } = context;
  const own = [...view.tasksOfService(service.id)].filter((task) => task.jobIteration === iteration);
  const slots = slotsOf(own, (id) => view.get('node', id));
  const last = slots.find(({ tasks }) => !tasks.some(isComplete))?.tasks.at(-1);
  const error = last?.status.err.replace(/^task: /, '').slice(0, reasonCharsMax);
  if (!isOver(slots, iteration, context)) {
    const goesOn = (task: Task) =>
      task.status.state >= TaskState.starting && isLiveOn(task, view.get('node', task.nodeId));
    if (isRestored && !own.some(goesOn))
      return { outcome: 'failed', reason: 'the cluster was restored, and does not repeat work that may be done' };
    const limitMs = ownLabels.runTimeout.read(service.spec.Labels);
    if (now < startedAt + limitMs) return undefined;
    const reason = `it reached its time limit of ${formatDuration(limitMs * 1e6)}${error ? ` (${error})` : ''}`;
    return { outcome: 'failed', reason };
  }
  if (slots.length === 0 && isGlobal(service)) return { outcome: 'failed', reason: 'no node can run it' };
  if (last === undefined) return { outcome: 'succeeded', exitCode: 0 };
  if (!endedByItself(last)) return { outcome: 'failed', reason: 'its task lost its node' };
  return { outcome: 'failed', ...defined({ exitCode: last.status.container?.exitCode || undefined, reason: error }) };
}

function isComplete({ status }: Task): boolean {
  return status.state === TaskState.complete;
}

function isOver(slots: readonly SlotTasks[], iteration: number, { service, view }: Context): boolean {
  const over = new Set(
    slots.filter(({ tasks }) => jobSlotOf(tasks, iteration).state === 'over').map(({ slot }) => slot),
  );
  if (!isGlobal(service)) return over.size >= Math.max(slots.length, jobSizeOf(service.spec).totalCompletions);
  // A global run also waits for a node that is neither ready nor down. It may not have found the
  // new leader yet, and gets its task later.
  const isAwaited = (node: Node) =>
    node.status.state !== 'down' && node.spec.Availability === 'active' && globalIntent(service, node, view) !== 'stop';
  return (
    slots.every(({ nodeId }) => nodeId === '') &&
    [...view.list('node')].every((node) => over.has(node.id) || !isAwaited(node))
  );
}
