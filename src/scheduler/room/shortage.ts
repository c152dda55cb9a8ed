/**
 * Finds which tasks have the room that a pending task lacks on a node, and which of them would have
 * to go. Pure.
 */
import type { Task } from '../../model/objects.ts';
import { isOnNode, isPending, waitOf } from '../../tasks/task.ts';
import type { ClusterIndex } from '../cluster-index.ts';
import type { FitContext } from '../node-fit.ts';
import { genericCounts, hostPortNames, type NodeInfo } from '../node-info.ts';
import { placeAt, refusalAt } from '../schedule.ts';
import { needsRoom } from './former.ts';
import { findBond, type SpecBonds } from './only-node.ts';
import { mayReturnTo, type RoomRequest, requestRanks } from './requests.ts';

/** The most pending tasks whose placement is simulated before that of the task in question. */
const rivalsMax = 100;

export interface Shortage {
  readonly info: NodeInfo;
  /** The tasks that have or keep some of what the task needs. */
  readonly holders: readonly Task[];
  /** Whether the task would get the node if these placed or pending tasks were gone. */
  readonly endsWithout: (gone: readonly Task[]) => boolean;
}

/**
 * Finds the task's shortage of room on this node. Returns undefined if the task fits, or if
 * something besides other tasks keeps it from the node.
 */
export function findShortage(context: FitContext, task: Task, info: NodeInfo): Shortage | undefined {
  const queue = listWaiting(context).filter(({ nodeId = info.node.id }) => nodeId === info.node.id);
  const at = queue.findIndex((one) => one.task.id === task.id);
  const before = (at < 0 ? queue : queue.slice(0, at)).slice(0, rivalsMax);
  const returning = before.filter(({ reason }) => reason === 'former').map((one) => one.task);
  const rivals = before.map((one) => one.task).filter(({ serviceId }) => serviceId !== task.serviceId);
  const holders = [...[...context.view.tasksOfNode(info.node.id)].filter(isOnNode), ...returning].filter((other) =>
    competes(other, task),
  );
  const endsWithout = (gone: readonly Task[]) =>
    askWithout(
      info,
      gone.filter(({ id }) => info.has(id)),
      () => {
        const arrived = rivals.filter((rival) => !gone.includes(rival) && placeAt(info, rival) === undefined);
        const fits = refusalAt(info, task) === undefined;
        for (const { id } of arrived) info.drop(id);
        return fits;
      },
    );
  const isShort = holders.length > 0 && !endsWithout([]) && endsWithout([...holders, ...rivals]);
  return isShort ? { info, holders, endsWithout } : undefined;
}

function askWithout(info: NodeInfo, [first, ...rest]: readonly Task[], ask: () => boolean): boolean {
  return first === undefined ? ask() : info.without(first.id, () => askWithout(info, rest, ask));
}

function competes(one: Task, other: Task): boolean {
  const [a, b] = [one.spec.Resources?.Reservations, other.spec.Resources?.Reservations];
  if ((a?.NanoCPUs && b?.NanoCPUs) || (a?.MemoryBytes && b?.MemoryBytes)) return true;
  if ([...genericCounts(a).keys()].some((kind) => genericCounts(b).has(kind))) return true;
  return hostPortNames(one).some((port) => hostPortNames(other).includes(port));
}

/** A task that waits for room. Without `nodeId`, the task may go to any node. */
type Waiting = Partial<RoomRequest> & { readonly task: Task };

/**
 * Caches the queue of each index. An index lasts for one reading, so all tasks are read once,
 * however many lack room.
 */
const queues = new WeakMap<ClusterIndex, readonly Waiting[]>();

/** Lists the tasks that wait for room, in the order in which they get it. */
function listWaiting({ view, index }: FitContext): readonly Waiting[] {
  const known = queues.get(index);
  if (known !== undefined) return known;
  const pending = [...view.list('task')].filter((task) => isPending(task) && needsRoom(task));
  const bySpec: SpecBonds = new Map();
  const queue = pending.flatMap((task): readonly Waiting[] => {
    const room = task.keptRoom;
    if (room !== undefined && mayReturnTo(view, task, room)) return [{ task, nodeId: room.nodeId, reason: 'former' }];
    return waitOf(task)?.code === 'dependency' ? [] : [{ task, ...findBond(view, task, bySpec) }];
  });
  const rankOf = ({ reason }: Waiting) => (reason === undefined ? requestRanks.spec + 1 : requestRanks[reason]);
  queues.set(
    index,
    queue.sort((one, other) => rankOf(one) - rankOf(other)),
  );
  return queue;
}
