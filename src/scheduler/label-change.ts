/** The command that makes a node meet constraints on its labels. Pure. */

import { shellArgument } from '../lib/text.ts';
import type { Node } from '../model/objects.ts';
import { type Constraint, getLabelName } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import { nodeReference } from '../tasks/name.ts';

/** Returns the `node update` for the `unmet` constraints, or undefined if none reads a label. */
export function offerLabelChange(view: ClusterView, node: Node, unmet: readonly Constraint[]): string | undefined {
  const flags = unmet.flatMap((constraint) => {
    const name = getLabelName(constraint);
    if (name === undefined) return [];
    const { operator, value } = constraint;
    return operator === '==' ? `--label-add ${shellArgument(`${name}=${value}`)}` : `--label-rm ${name}`;
  });
  return flags.length === 0 ? undefined : `tscluster node update ${flags.join(' ')} ${nodeReference(view, node)}`;
}
