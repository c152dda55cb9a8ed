/** Begins, previews or cancels the move of a volume. `manager/mover` carries it out. */

import { ClusterError, refused } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import { lookup, stackVolumeHint } from '../../model/lookup.ts';
import type { Move, MoveDocument, MoveSpec } from '../../model/move.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { ClusterIndex, listArrivals, listTasksUsing, planMove } from '../../scheduler/index.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { hasFiles, listCopies } from '../../volumes/claims.ts';
import { describeMoveSpec, findActiveMove, findReported, giveUpMove, toMoveDocument } from '../../volumes/moves.ts';
import { listOperations, refuseDuring } from '../../volumes/operations.ts';
import { beginMove } from '../volumes/moves.ts';
import type { Handler } from './context.ts';

export const moveVolume: Handler<'volume.move'> = ({ store, random }, { name, node, dryRun }) =>
  store.transact((tx): MoveDocument => {
    const target = lookup(tx, 'node', node);
    const active = findActiveMove(tx, name);
    // A repeated request follows the move that the first one began.
    if (active?.to === target.id && active.phase !== 'undoing') return toMoveDocument(tx, active);
    if (active?.from === target.id && !dryRun && active.phase !== 'switched') {
      const cancelled = giveUpMove(active, active.error ?? 'a user cancelled the move');
      tx.update('move', cancelled);
      return toMoveDocument(tx, cancelled);
    }
    refuseDuring(listOperations(tx, name));
    const source = findSource(tx, name);
    const host = hostnameOf(target);
    if (source.id === target.id) {
      const nothing = draftMove({ volumes: [name], from: source.id, to: source.id, slots: [] }, '');
      return { ...toMoveDocument(tx, nothing), Phase: 'done', Message: `volume "${name}" is on node ${host} already` };
    }
    const index = ClusterIndex.of(tx.list('node'), tx.list('task'), tx.now);
    const plan = planMove({ view: tx, index, now: tx.now }, [name], source, target);
    if ('refusal' in plan) return refuseMove(name, plan.refusal);
    if (dryRun)
      return {
        ...toMoveDocument(tx, draftMove(plan, '')),
        Phase: 'planned',
        Message: describePreview(tx, plan, target),
      };
    const id = newId(random);
    beginMove(tx, { ...plan, id, isAutomatic: false });
    return toMoveDocument(tx, draftMove(plan, id));
  });

function draftMove(spec: MoveSpec, id: string): Move {
  return { ...spec, id, phase: 'copying', isAutomatic: false, meta: { version: 0, createdAt: 0, updatedAt: 0 } };
}

function describePreview(view: ClusterView, spec: MoveSpec, target: Node): string {
  const replaces = spec.volumes.some((name) => findReported(target, name) !== undefined);
  const stopped = listArrivals(view, spec)
    .map((task) => displayName(task, undefined))
    .sort();
  return [
    `would move ${describeMoveSpec(view, spec)}`,
    ...(stopped.length > 0 ? [`${stopped.join(', ')} would stop for the last changes, and start there`] : []),
    ...(replaces ? ['the old copy there would be replaced'] : []),
  ].join('; ');
}

/** Finds the node to move from: of several copies, the one that has a claim, or that tasks use. */
function findSource(view: ClusterView, name: string): Node {
  const copies = listCopies(view, name).filter((copy) => hasFiles(view, copy));
  const claimed = listCopies(view, name).filter(({ claim }) => claim);
  const nodes = (claimed.length > 0 ? claimed : copies).map(({ node }) => node);
  if (nodes.length === 0)
    throw new ClusterError(
      'not_found',
      `no node has a local volume "${name}"${stackVolumeHint(view, name) || ': see "tscluster volume ls"'}`,
    );
  const [source, other] =
    nodes.length === 1 ? nodes : nodes.filter((node) => listTasksUsing(view, node, [name]).length > 0);
  if (source !== undefined && other === undefined) return source;
  const hosts = nodes.map(hostnameOf).sort().join(', ');
  return refuseMove(name, `the nodes ${hosts} each have their own files under this name`);
}

function refuseMove(name: string, why: string): never {
  throw refused(`volume "${name}" cannot move: ${why}`);
}
