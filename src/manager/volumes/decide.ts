/** The next step of a move, from the store and from how the nodes' work has ended. Pure. */

import type { Node, Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { type Move } from '../../model/volumes/move.ts';
import { ClusterIndex, listTasksUsing, needsOtherNode, planMove } from '../../scheduler/index.ts';
import { leavingSince } from '../../tasks/leave.ts';
import { getHostname } from '../../tasks/name.ts';
import { isLive, isOnNode, isPending, isWanted } from '../../tasks/task.ts';
import { listCopies } from '../../volumes/claims.ts';
import { getConsumer } from '../../volumes/consumers.ts';
import { findHomes } from '../../volumes/home.ts';
import {
  findActiveMove,
  findFailedMove,
  findReported,
  findWaitingTarget,
  giveUpMove,
  locateFiles,
  restartDeadlines,
  usesAny,
} from '../../volumes/moves.ts';

/** How the work of the present phase has ended. */
export interface Outcome {
  readonly error?: string;
}

/** What the mover does next for a move. Empty: wait. */
export interface Decision {
  /** The move and the tasks to write, in one transaction. */
  readonly move?: Move;
  readonly tasks?: readonly Task[];
  /** The tasks to ask to leave the source. */
  readonly leaving?: readonly Task[];
  /** Whether the nodes have the work of this phase to do. */
  readonly works?: boolean;
}

export function decideMove(view: ClusterView, move: Move, outcome: Outcome | undefined, now: number): Decision {
  const [source, target] = [view.get('node', move.from), view.get('node', move.to)];
  const giveUp = (error: string) => ({ move: giveUpMove(move, error) });
  // After a recovery, the nodes may be further than the restored store.
  if (move.isRecovered) return catchUp(view, move);
  if (move.phase === 'switched') {
    // No task has run on the target yet, so the source still has every byte.
    if (target === undefined) return giveUp('the target was removed');
    if (outcome?.error !== undefined) return giveUp(outcome.error);
    // The target would reject a task while its copy is marked.
    if (!hasUnmarked(target, move)) return { works: isReady(target) };
    return { move: { ...move, phase: 'done' }, tasks: restartDeadlines(view, move.volumes, now) };
  }
  if (move.phase === 'undoing') {
    // The source has to unmark its copy before a task can use it again.
    if (source !== undefined && outcome === undefined) return { works: isReady(source) };
    // Wait until the source has reported its copy as unmarked, or the move would look like a
    // forgotten one.
    const isMarked = move.volumes.some((name) => findReported(source, name)?.mark?.moveId === move.id);
    return isMarked && outcome?.error === undefined ? {} : { move: { ...move, phase: 'failed' } };
  }
  // Before the switch, giving up costs nothing but the copy.
  if (source === undefined || target === undefined) return giveUp('one of the nodes was removed');
  const down = [source, target].find(({ status }) => status.state === 'down');
  if (down !== undefined) return giveUp(`node ${getHostname(view, down.id)} is down`);
  if (outcome?.error !== undefined) return giveUp(outcome.error);
  // A node that reconnects, as after an election, has not failed.
  if (!isReady(source) || !isReady(target)) return {};
  return advance({ view, move, source, target, now }, outcome !== undefined);
}

/**
 * Derives the phase of a recovered move from the nodes' marks. Until the marks show the phase, the
 * move must not be undone: tasks may have written to the target.
 */
function catchUp(view: ClusterView, { isRecovered: _, ...move }: Move): Decision {
  const source = view.get('node', move.from);
  const places = new Set(move.volumes.map((name) => locateFiles(view, move, name)));
  if (source?.isUnreported === true || places.has('unknown')) return {};
  // The target is needed if a task may have written to it, or if its verified copy is the only one.
  const needsTarget =
    places.has('target') || (move.phase === 'switched' && !move.volumes.some((name) => findReported(source, name)));
  if (needsTarget && !places.has('source') && !places.has('elsewhere')) return { move: { ...move, phase: 'switched' } };
  const isUndone = places.has('between') && !places.has('target') && !places.has('elsewhere');
  // A move that is not undone fails, and each of its volumes is left to the ranking of its copies,
  // as after a forgotten move.
  return { move: { ...move, phase: isUndone ? 'undoing' : 'failed', error: 'the cluster was recovered' } };
}

/**
 * Lists the moves towards this node that have left both copies marked, because a restored store
 * lacks the move or the source's disk was away. No task has run on the target, so these moves are
 * undone.
 */
export function listForgottenMoves(view: ClusterView, target: Node): readonly Omit<Move, 'meta'>[] {
  const found = new Map<string, Omit<Move, 'meta'>>();
  for (const { name, mark } of target.volumes ?? []) {
    if (mark?.state !== 'partial') continue;
    const source = listCopies(view, name).find((copy) => findWaitingTarget(view, copy)?.id === target.id);
    if (source === undefined) continue;
    const id = mark.moveId;
    const known = view.get('move', id);
    const spec = {
      volumes: [...(found.get(id)?.volumes ?? []), name],
      from: source.node.id,
      to: target.id,
      slots: [],
    };
    found.set(id, { isAutomatic: false, error: 'it was interrupted', ...known, ...spec, id, phase: 'undoing' });
  }
  // A move is recorded only once, so it waits until all its volumes are free.
  return [...found.values()].filter(({ volumes }) => !volumes.some((name) => findActiveMove(view, name)));
}

/**
 * Whether a task depends on the record of this failed move. The task stays on a node that it should
 * leave for as long as the store has the failure.
 */
export function keepsTask(view: ClusterView, { id, from, phase }: Move): boolean {
  if (phase !== 'failed') return false;
  const isDrained = view.get('node', from)?.spec.Availability === 'drain';
  // The move may have stopped the task before the move failed. The slot's next task is then
  // pending.
  const isHeldBack = (task: Task) =>
    leavingSince(task) !== undefined && (isLive(task) || view.tasksOfSlot(task.serviceId, task.slot).some(isPending));
  return [...view.tasksOfNode(from)].some(
    (task) => (isDrained || isHeldBack(task)) && findFailedMove(view, task, from)?.id === id,
  );
}

interface Situation {
  readonly view: ClusterView;
  readonly move: Move;
  readonly source: Node;
  readonly target: Node;
  readonly now: number;
}

/** Decides the next step before the switch, while both nodes are well. */
function advance(situation: Situation, isCopied: boolean): Decision {
  const { view, move, source } = situation;
  // The first copy is made while the tasks run, to keep their outage short.
  if (move.phase === 'copying') return isCopied ? enterIfStillPlanned(situation, 'stopping') : { works: true };
  const tasks = [...view.tasksOfNode(source.id)].filter(
    (task) => isOnNode(task) && usesAny(task, move.volumes, source),
  );
  if (tasks.some(isWanted)) {
    // A global task or a job that has come meanwhile must not be stopped.
    const obstacle = findObstacle(situation);
    if (obstacle !== undefined) return { move: giveUpMove(move, obstacle) };
    return { leaving: tasks.filter(isWanted) };
  }
  // A task writes until its node has reported its end.
  if (tasks.length > 0) return {};
  // Nothing writes any more, so the last pass can begin.
  if (move.phase === 'stopping') return { move: { ...move, phase: 'verifying' } };
  // The source must refuse tasks before the target accepts any.
  return isCopied && hasMarked(source, move) ? enterIfStillPlanned(situation, 'switched') : { works: true };
}

/**
 * Enters the phase if the plan still holds, and gives up otherwise. A copy may take hours, so the
 * plan is made again before each step that costs something.
 */
function enterIfStillPlanned(situation: Situation, phase: Move['phase']): Decision {
  const obstacle = findObstacle(situation);
  return { move: obstacle === undefined ? { ...situation.move, phase } : giveUpMove(situation.move, obstacle) };
}

/** Says why the move is no longer needed or possible. */
function findObstacle({ view, move, source, target, now }: Situation): string | undefined {
  const index = ClusterIndex.of(view.list('node'), view.list('task'), now);
  const home = index.get(source.id);
  const isNeeded = () =>
    source.spec.Availability === 'drain' ||
    listTasksUsing(view, source, move.volumes).some(
      (task) => (home && needsOtherNode(view, task, home)) || hasSplitVolumes(view, task),
    );
  if (move.isAutomatic && move.phase === 'copying' && !isNeeded()) return 'no task has to leave any more';
  const plan = planMove({ view, index, now }, move.volumes, source, target, move);
  if ('refusal' in plan) return plan.refusal;
  const added = plan.volumes.find((name) => !move.volumes.includes(name));
  return added && `a task now uses the volume "${added}" too`;
}

/** Whether the task's volumes are on several nodes. */
function hasSplitVolumes(view: ClusterView, task: Task): boolean {
  const consumer = getConsumer(view, task);
  return consumer !== undefined && new Set(findHomes(view, consumer).map(({ node }) => node.id)).size > 1;
}

function isReady({ status }: Node): boolean {
  return status.state === 'ready';
}

function hasMarked(node: Node, { id, volumes }: Move): boolean {
  return volumes.every((name) => findReported(node, name)?.mark?.moveId === id);
}

function hasUnmarked(node: Node, { volumes }: Move): boolean {
  return volumes
    .map((name) => findReported(node, name))
    .every((reported) => reported !== undefined && reported.mark === undefined);
}
