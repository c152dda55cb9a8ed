/**
 * Operations: the moves, restores and imports under way on a volume. Commands, the scheduler and
 * the list of problems all use this file, so they agree on whether an operation will end by itself.
 * Pure.
 */

import { defined } from '../lib/defined.ts';
import { ClusterError } from '../lib/errors.ts';
import type { Node } from '../model/objects.ts';
import type { Outline } from '../model/problem.ts';
import { type Advice, addAdvice } from '../model/problem-text.ts';
import type { ClusterView } from '../model/view.ts';
import type { Move } from '../model/volumes/move.ts';
import { listLockedNodeIds, type VolumeLock } from '../model/volumes/volume-lock.ts';
import { getHostname, hostnameOf } from '../tasks/name.ts';
import { adviseOnLeftNode, describeRemoval, offerRemoval, offerStart } from '../tasks/node-removal.ts';
import { describeMove, listActiveMoves, locateFiles } from './moves.ts';

/** A move or a lock, in the one form that callers need. */
export interface VolumeOperation {
  /** The id of the move or lock. */
  readonly id: string;
  readonly volumes: readonly string[];
  readonly nodeIds: readonly string[];
  /**
   * Completes the words "the cluster is". Includes the remedy if the operation waits for a dead
   * node.
   */
  readonly text: string;
  /** The text of a move in parts. */
  readonly outline?: Outline;
  /** Absent: a restore or an import. */
  readonly move?: Move;
  /** The operation cannot go on until this node returns or is removed. */
  readonly deadNode?: Node;
  /**
   * No living node has files that the operation could still deliver, so other files may take their
   * place.
   */
  readonly givesWay: boolean;
}

export function listLocks(view: Pick<ClusterView, 'cluster'>): readonly VolumeLock[] {
  return view.cluster()?.volumeHolds ?? [];
}

export function listAllOperations(view: ClusterView): readonly VolumeOperation[] {
  return [
    ...listLocks(view).map((lock) => toLockOperation(view, lock)),
    ...listActiveMoves(view).map((move) => toMoveOperation(view, move)),
  ];
}

/** Lists the operations on the volume: with `nodeId`, only those that involve this node's copy. */
export function listOperations(view: ClusterView, volume: string, nodeId?: string): readonly VolumeOperation[] {
  return listAllOperations(view).filter(
    ({ volumes, nodeIds }) => volumes.includes(volume) && (nodeId === undefined || nodeIds.includes(nodeId)),
  );
}

/** Lists the operations that keep a command from giving the volume other files. */
export function listBlockingOperations(
  view: ClusterView,
  volume: string,
  ownLockId?: string,
): readonly VolumeOperation[] {
  return listOperations(view, volume).filter(({ id, givesWay }) => !givesWay && id !== ownLockId);
}

/** Refuses a command if the list has any operation. Errors: `conflict`. */
export function refuseDuring([operation]: readonly VolumeOperation[]): void {
  if (operation === undefined) return;
  const advice = operation.deadNode === undefined ? '; try again when that has ended' : '';
  throw new ClusterError('conflict', `the cluster is ${operation.text}${advice}`);
}

export function toLockOperation(view: ClusterView, lock: VolumeLock): VolumeOperation {
  const { id, by, volume, to, isAbandoned } = lock;
  const host = getHostname(view, to);
  const text = isAbandoned
    ? `waiting for node ${host} to finish or drop the ${by} of volume "${volume}"`
    : `${by === 'restore' ? 'restoring' : 'importing'} volume "${volume}" on node ${host}`;
  // A lock never waits for a dead node: it ends when its node is down.
  return { id, volumes: [volume], nodeIds: listLockedNodeIds(lock), text, givesWay: false };
}

function toMoveOperation(view: ClusterView, move: Move): VolumeOperation {
  const { id, volumes, from, to } = move;
  const deadNode = listNodesAwaitedByMove(view, move).find(isDead);
  const told = addAdvice(describeMove(view, move), deadNode ? [adviseOnDeadNode(view, move, deadNode)] : []);
  return {
    id,
    volumes,
    nodeIds: [from, to],
    ...told,
    move,
    ...defined({ deadNode }),
    givesWay: !mayDeliver(view, move),
  };
}

/**
 * Lists the nodes that the move waits for however long they are down. In all other phases, a node
 * that goes down makes the move fail.
 */
function listNodesAwaitedByMove(view: ClusterView, { from, to, phase, isRecovered }: Move): readonly Node[] {
  const nodes = (...ids: readonly string[]) => ids.flatMap((id) => view.get('node', id) ?? []);
  if (isRecovered) return nodes(from, to).filter(({ isUnreported }) => isUnreported);
  if (phase === 'switched') return nodes(to);
  return phase === 'undoing' ? nodes(from) : [];
}

function adviseOnDeadNode(view: ClusterView, { from, to, isRecovered }: Move, dead: Node): Advice {
  const keepsAll = dead.id === to && !isRecovered && !isDead(view.get('node', from));
  const effect = keepsAll ? `, and node ${getHostname(view, from)} keeps all data` : '';
  if (dead.description?.hasLeft) return adviseOnLeftNode(view, dead, effect);
  const start = `node ${hostnameOf(dead)} is down: start it`;
  const text = `${start}, or ${describeRemoval(view, dead)}${effect}`;
  return { text, ways: [offerStart(dead, start), offerRemoval(view, dead, effect)] };
}

/** Whether a living node may have files that the move can still deliver. */
function mayDeliver(view: ClusterView, move: Move): boolean {
  if (!isDead(view.get('node', move.from))) return true;
  // The target's copy is gone, or has been given up.
  if (isDead(view.get('node', move.to)) || (move.phase === 'undoing' && !move.isRecovered)) return false;
  const mayHaveArrived = (volume: string) => ['target', 'unknown'].includes(locateFiles(view, move, volume));
  return move.phase === 'switched' || move.volumes.some(mayHaveArrived);
}

function isDead(node: Node | undefined): boolean {
  return (node?.status.state ?? 'down') === 'down';
}
