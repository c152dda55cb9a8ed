/** Begins, previews or cancels the move of a volume. `manager/volumes` carries it out. */

import { newId } from '../../../lib/ids.ts';
import { lookup } from '../../../model/lookup.ts';
import type { Node } from '../../../model/objects.ts';
import type { ClusterView } from '../../../model/view.ts';
import type { Move, MoveDocument, MoveSpec } from '../../../model/volumes/move.ts';
import { ClusterIndex, listArrivals, planVolumeMove } from '../../../scheduler/index.ts';
import { displayName, hostnameOf } from '../../../tasks/name.ts';
import { describeMoveSpec, findActiveMove, findReported, giveUpMove, toMoveDocument } from '../../../volumes/moves.ts';
import { beginMove } from '../../writes/moves.ts';
import type { Handler } from '../context.ts';

export const moveVolume: Handler<'volume.move'> = ({ store, random }, { name, node, dryRun }) =>
  store.transact((tx): MoveDocument => {
    const target = lookup(tx, 'node', node);
    const active = findActiveMove(tx, name);
    // A repeated request gets the move that the first request began.
    if (active?.to === target.id && active.phase !== 'undoing') return toMoveDocument(tx, active);
    if (active?.from === target.id && !dryRun && active.phase !== 'switched') {
      const cancelled = giveUpMove(active, active.error ?? 'a user cancelled the move');
      tx.update('move', cancelled);
      return toMoveDocument(tx, cancelled);
    }
    const index = ClusterIndex.of(tx.list('node'), tx.list('task'), tx.now);
    const plan = planVolumeMove({ view: tx, index, now: tx.now }, name, target);
    const host = hostnameOf(target);
    if (plan === undefined) {
      const nothing = draftMove({ volumes: [name], from: target.id, to: target.id, slots: [] }, '');
      return { ...toMoveDocument(tx, nothing), Phase: 'done', Message: `volume "${name}" is on node ${host} already` };
    }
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
