/** Reads from the tasks of a run whether it is over, and how it went. Pure. */
import { defined } from '../../../lib/defined.ts';
import { jobSizeOf } from '../../../model/defaults.ts';
import type { Node, Service, Task } from '../../../model/objects.ts';
import type { Run, RunEnd } from '../../../model/schedules/runs.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { TaskState } from '../../../model/task-state.ts';
import { formatDuration } from '../../../model/values/duration.ts';
import type { ClusterView } from '../../../model/view.ts';
import { hostnameOf } from '../../../tasks/name.ts';
import { mayMove } from '../../../tasks/restarts.ts';
import { currentTask, isGlobal, type SlotTasks, slotsOf } from '../../../tasks/slot.ts';
import { endedByItself, isLiveOn, waitOf } from '../../../tasks/task.ts';
import { jobSlotOf } from '../reconcile/job.ts';
import { globalIntent } from '../reconcile/mode.ts';

const reasonCharsMax = 300;
/**
 * How long a run that cannot go on elsewhere waits for its node. A node is down after seconds, and
 * the end of the run stops a task that has merely been cut off.
 */
const returnWaitMs = 30_000;

interface Context {
  readonly service: Service;
  readonly view: ClusterView;
  readonly now: number;
}

/**
 * Returns how a scheduled run has ended, or undefined if it goes on. `isNextDue`: the time of a
 * further run has come.
 */
export function endOfRun(run: Run, context: Context, isNextDue: boolean): RunEnd | undefined {
  const { iteration, startedAt, isRestored } = run;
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
    const active = slots.filter(({ tasks }) => jobSlotOf(tasks, iteration).state === 'active');
    const awaited = active.map((slot) => findDeadNode(slot, context, isNextDue));
    const [node] = awaited;
    if (node !== undefined && !awaited.includes(undefined))
      return { outcome: 'failed', reason: `it needs node ${hostnameOf(node)}, which is down` };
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

/**
 * Finds the node that is down, and for which the slot waits no longer. A task that may yet get a
 * successor, or its volume, has time until the next run is due.
 */
function findDeadNode({ tasks }: SlotTasks, { view, now }: Context, isNextDue: boolean): Node | undefined {
  const task = currentTask(tasks);
  const node = task && view.get('node', waitOf(task)?.nodeId ?? task.nodeId);
  if (task === undefined || node?.status.state !== 'down') return undefined;
  const isStranded = task.nodeId !== '' && !mayMove(task) && now - node.status.since >= returnWaitMs;
  return isNextDue || isStranded ? node : undefined;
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
