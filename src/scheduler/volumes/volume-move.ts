/** Checks and plans `volume move`, for the command and for the advice that names it. Pure. */

import { ClusterError, refused } from '../../lib/errors.ts';
import { stackVolumeHint } from '../../model/lookup.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import type { MoveSpec } from '../../model/volumes/move.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { hasFiles, listCopies } from '../../volumes/claims.ts';
import { listOperations, refuseDuring } from '../../volumes/operations.ts';
import { listTasksUsing, type MoveContext, planMove } from './move-plan.ts';

/**
 * Plans `volume move`, from the node that has the volume to `target`. Undefined: the volume is on
 * that node already. Errors: `conflict`, `not_found`, `failed_precondition`.
 */
export function planVolumeMove(context: MoveContext, name: string, target: Node): MoveSpec | undefined {
  refuseDuring(listOperations(context.view, name));
  const source = findSource(context.view, name);
  if (source.id === target.id) return undefined;
  const plan = planMove(context, [name], source, target);
  return 'refusal' in plan ? refuseMove(name, plan.refusal) : plan;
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
