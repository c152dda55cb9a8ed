/** Which volumes move, which copies no task may use, and the words for both. Pure. */
import { ClusterError } from '../lib/errors.ts';
import { hasEnded, type Move, type MoveDocument, type MoveRoute } from '../model/move.ts';
import type { Node, Task } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import type { KnownVolume } from '../model/volume.ts';
import { hostnameOf } from './name.ts';
import { volumesOf } from './volumes.ts';

export function activeMoves(view: ClusterView): readonly Move[] {
  return [...view.list('move')].filter(({ phase }) => !hasEnded(phase));
}

export function activeMoveOf(view: ClusterView, name: string): Move | undefined {
  return activeMoves(view).find(({ volumes }) => volumes.includes(name));
}

/** Errors: `conflict` while the volume moves. */
export function refuseMoving(view: ClusterView, name: string): void {
  const move = activeMoveOf(view, name);
  if (move !== undefined)
    throw new ClusterError('conflict', `the cluster is ${moveText(view, move)}; try again when that has ended`);
}

/** What the node has reported under this name, marked or not. */
export function copyOn(node: Node | undefined, name: string): KnownVolume | undefined {
  return node?.volumes?.find((one) => one.name === name);
}

/** A source is marked before the store switches, and stays real unless its move is done. */
export function isReal(view: ClusterView, { mark }: KnownVolume): boolean {
  return mark === undefined || (mark.state === 'old' && (view.get('move', mark.moveId)?.phase ?? 'done') !== 'done');
}

/** A volume of the task whose copy on this node is marked. The node would reject the task. */
export function markedFor(task: Task, node: Node): string | undefined {
  return volumesOf(task, node).find(({ name }) => copyOn(node, name)?.mark !== undefined)?.name;
}

export function usesAny(task: Task, volumes: readonly string[], node?: Node): boolean {
  return volumesOf(task, node).some(({ name }) => volumes.includes(name));
}

/** The last try to take the task's data from this node, if it failed. A drain begins anew. */
export function failedMoveOf(view: ClusterView, task: Task, nodeId: string): Move | undefined {
  const since = view.get('node', nodeId)?.drainedAt ?? 0;
  const last = [...view.list('move')].findLast(
    ({ from, phase, volumes }) => from === nodeId && hasEnded(phase) && usesAny(task, volumes),
  );
  return last?.phase === 'failed' && last.meta.updatedAt >= since ? last : undefined;
}

/** The move after a failure. Only from `verifying` on can the source have a mark to remove. */
export function givenUp(move: Move, error: string): Move {
  return { ...move, phase: move.phase === 'copying' || move.phase === 'stopping' ? 'failed' : 'undoing', error };
}

export function hostOf(view: ClusterView, nodeId: string): string {
  const node = view.get('node', nodeId);
  return node === undefined ? nodeId : hostnameOf(node);
}

export function routeText(view: ClusterView, { volumes, from, to }: MoveRoute): string {
  const names = volumes.map((name) => `"${name}"`).join(', ');
  return `volume${volumes.length > 1 ? 's' : ''} ${names} from node ${hostOf(view, from)} to ${hostOf(view, to)}`;
}

export function moveText(view: ClusterView, move: Move): string {
  const [route, from, to] = [routeText(view, move), hostOf(view, move.from), hostOf(view, move.to)];
  const { sentBytes = 0, totalBytes = 0 } = move.progress ?? {};
  const total = totalBytes >= sentBytes ? ` of ${Math.ceil(totalBytes / 1e6)}` : '';
  const sent = sentBytes === 0 ? '' : `, ${Math.ceil(sentBytes / 1e6)}${total} MB`;
  return {
    copying: `moving ${route}: copying${sent}`,
    stopping: `moving ${route}: stopping the tasks`,
    verifying: `moving ${route}: sending the rest and verifying`,
    switched: `moving ${route}: waiting for ${to} to take over`,
    done: `moved ${route}; the old copy stays until "tscluster volume prune"`,
    undoing: `moving ${route}: given up (${move.error}), waiting for ${from} to take over again`,
    failed: `could not move ${route}, so the data stays on ${from}: ${move.error}`,
  }[move.phase];
}

export function moveDocument(view: ClusterView, move: Move): MoveDocument {
  const { id: ID, volumes: Volumes, phase: Phase, progress } = move;
  return {
    ...{ ID, Volumes, From: hostOf(view, move.from), To: hostOf(view, move.to), Tasks: move.slots },
    ...{ Phase, Message: moveText(view, move) },
    ...{ SentBytes: progress?.sentBytes ?? 0, TotalBytes: progress?.totalBytes ?? 0 },
  };
}
