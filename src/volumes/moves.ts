/** Which volumes move, which copies no task may use, and the words for both. Pure. */

import { defined } from '../lib/defined.ts';
import { lookupBy } from '../lib/lookup-by.ts';
import type { Node, Task } from '../model/objects.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { hasEnded, type Move, type MoveDocument, type MoveSpec } from '../model/volumes/move.ts';
import type { ReportedVolume } from '../model/volumes/volume.ts';
import { listTaskVolumes } from '../tasks/mounts.ts';
import { getHostname, parseSlot } from '../tasks/name.ts';
import { currentTask } from '../tasks/slot.ts';
import { awaitsMove, endedByItself, isInSlot, isWanted, waitOf } from '../tasks/task.ts';

export function listActiveMoves(view: ClusterView): readonly Move[] {
  return [...view.list('move')].filter(({ phase }) => !hasEnded(phase));
}

export function findActiveMove(view: ClusterView, name: string): Move | undefined {
  return listActiveMoves(view).find(({ volumes }) => volumes.includes(name));
}

/** Finds the move under way that takes the volume from this node, or brings it. */
export function findMoveOfCopy(
  view: ClusterView,
  { volume, node }: { readonly volume: string; readonly node: Node },
): Move | undefined {
  const move = findActiveMove(view, volume);
  return move?.from === node.id || move?.to === node.id ? move : undefined;
}

const findVolume = lookupBy(({ name }: ReportedVolume) => name);

/** Finds what the node has reported under this name, marked or not. */
export function findReported(node: Node | undefined, name: string): ReportedVolume | undefined {
  return findVolume(node?.volumes, name);
}

/**
 * Says how far the move has taken the volume, judging by the disks. `between`: the target still has
 * this move's mark, so no task has written there. `elsewhere`: the files have left both nodes. Only
 * marks count, since a folder may have no stamp.
 */
export function locateFiles(
  view: ClusterView,
  { id, from, to }: Pick<Move, 'id' | 'from' | 'to'>,
  volume: string,
): 'source' | 'between' | 'target' | 'elsewhere' | 'unknown' {
  const [source, target] = [view.get('node', from), view.get('node', to)];
  const [sent, received] = [findReported(source, volume), findReported(target, volume)];
  if (sent !== undefined && sent.mark === undefined && source?.isUnreported !== true) return 'source';
  if (target?.isUnreported === true) return 'unknown';
  if (received !== undefined && received.mark === undefined) return 'target';
  return received?.mark?.moveId === id ? 'between' : 'elsewhere';
}

/**
 * Finds the target of the move that has marked this copy as old, if that target has not taken over.
 */
export function findWaitingTarget(
  view: ClusterView,
  { volume, node }: { readonly volume: string; readonly node: Node },
): Node | undefined {
  const mark = findReported(node, volume)?.mark;
  if (mark?.state !== 'old' || view.get('move', mark.moveId)?.phase === 'done') return undefined;
  return [...view.nodesWithVolume(volume)]
    .filter((other) => findReported(other, volume)?.mark?.state === 'partial')
    .find(({ id }) => locateFiles(view, { id: mark.moveId, from: node.id, to: id }, volume) === 'between');
}

/** Finds a volume of the task whose copy on this node is marked. The node would reject the task. */
export function findMarkedVolume(task: Task, node: Node): string | undefined {
  return listTaskVolumes(task, node).find(({ name }) => findReported(node, name)?.mark !== undefined)?.name;
}

/** Whether the task mounts one of the volumes. Names that depend on a node need `node`. */
export function usesAny(task: Task, volumes: readonly string[], node?: Node): boolean {
  return listTaskVolumes(task, node).some(({ name }) => volumes.includes(name));
}

/** Returns the tasks that have waited for these volumes, with their deadlines begun anew. */
export function restartDeadlines(view: ClusterView, volumes: readonly string[], now: number): readonly Task[] {
  return [...view.list('task')]
    .filter((task) => awaitsMove(task) && usesAny(task, volumes))
    .map((task) => ({
      ...task,
      ...(task.updateBegunAt !== undefined && { updateBegunAt: now }),
      ...(task.moveBegunAt !== undefined && { moveBegunAt: now }),
    }));
}

/**
 * Finds the last attempt to move the task's data from this node, if that attempt failed. Failures
 * from before the node's latest drain do not count.
 */
export function findFailedMove(view: ClusterView, task: Task, nodeId: string): Move | undefined {
  const since = view.get('node', nodeId)?.drainedAt ?? 0;
  const last = [...view.list('move')].findLast(
    ({ from, phase, volumes }) => from === nodeId && hasEnded(phase) && usesAny(task, volumes),
  );
  return last?.phase === 'failed' && last.meta.updatedAt >= since ? last : undefined;
}

/**
 * Returns the move as it is after a failure. Only from `verifying` on can the source have a mark to
 * remove.
 */
export function giveUpMove(move: Move, error: string): Move {
  return { ...move, phase: move.phase === 'copying' || move.phase === 'stopping' ? 'failed' : 'undoing', error };
}

export function describeMoveSpec(view: ClusterView, { volumes, from, to }: MoveSpec): string {
  const names = volumes.map((name) => `"${name}"`).join(', ');
  return `volume${volumes.length > 1 ? 's' : ''} ${names} from node ${getHostname(view, from)} to ${getHostname(view, to)}`;
}

/** Says what the move is doing, or how it has ended. */
export function describeMove(view: ClusterView, move: Move): string {
  const [what, from, to] = [describeMoveSpec(view, move), getHostname(view, move.from), getHostname(view, move.to)];
  const { sentBytes = 0, totalBytes = 0 } = move.progress ?? {};
  const total = totalBytes >= sentBytes ? ` of ${Math.ceil(totalBytes / 1e6)}` : '';
  const sent = sentBytes === 0 ? '' : `, ${Math.ceil(sentBytes / 1e6)}${total} MB`;
  return {
    copying: `moving ${what}: copying${sent}`,
    stopping: `moving ${what}: stopping the tasks`,
    verifying: `moving ${what}: sending the rest and verifying`,
    switched: `moving ${what}: waiting for ${to} to take over`,
    done: `moved ${what}; the old copy stays until "tscluster volume prune"`,
    undoing: `moving ${what}: given up (${move.error}), waiting for ${from} to take over again`,
    failed: `could not move ${what}, so the data stays on ${from}: ${move.error}`,
  }[move.phase];
}

export function toMoveDocument(view: ClusterView, move: Move): MoveDocument {
  return {
    ID: move.id,
    Volumes: move.volumes,
    From: getHostname(view, move.from),
    To: getHostname(view, move.to),
    Tasks: move.slots,
    Phase: move.phase,
    Message: describeMove(view, move),
    SentBytes: move.progress?.sentBytes ?? 0,
    TotalBytes: move.progress?.totalBytes ?? 0,
    ...defined({ Unstarted: move.phase === 'done' ? findUnstartedTask(view, move) : undefined }),
  };
}

/**
 * After how many failures a moved task counts as failed. An application may fail once or twice
 * while the database that moved with it starts.
 */
const startAttemptsMax = 3;

/** Finds a slot that does not run again after the move. A slot that has failed comes first. */
function findUnstartedTask(view: ClusterView, move: Move): MoveDocument['Unstarted'] {
  const unstarted = move.slots.flatMap((slot) => {
    const { service, number } = parseSlot(slot);
    const tasks = view.tasksOfSlot(view.serviceByName(service)?.id ?? '', number).filter(isInSlot);
    const last = currentTask(tasks);
    // The slot is gone, or has started.
    if (last === undefined || last.status.state === TaskState.running || last.status.state === TaskState.complete)
      return [];
    const failed = tasks.filter((task) => task.nodeId === move.to && endedByItself(task));
    const failure = failed.at(-1)?.status.err || 'it ends at once';
    // No task will follow. That concerns the move only if the last task failed on the target.
    if (!isWanted(last)) return failed.includes(last) ? { Task: slot, Err: failure } : [];
    const wait = waitOf(last)?.code;
    // A wait for the volume does not end by itself.
    if (wait === 'volume') return { Task: slot, Err: last.status.err };
    // Whatever else the task waits for, such as a failed migration, kept it back before the move
    // too.
    if (wait !== undefined && wait !== 'move') return [];
    // The slot may still start, until it has used up its attempts.
    return { Task: slot, Err: (last.failures ?? 0) >= startAttemptsMax ? failure : '' };
  });
  return unstarted.find(({ Err }) => Err !== '') ?? unstarted[0];
}
