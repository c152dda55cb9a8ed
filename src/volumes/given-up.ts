/** What a command says when it gives up a copy whose node cannot be told. Pure. */

import { listed } from '../lib/listed.ts';
import { isExclusive } from '../model/lease.ts';
import type { ClusterView } from '../model/view.ts';
import { hostnameOf, parseSlot } from '../tasks/name.ts';
import type { VolumeCopy } from './claims.ts';

/**
 * Warns that tasks may still run on those copies whose node is down, since such a node may only be
 * cut off. It goes by the claims, because the store may have forgotten a task that the node has.
 */
export function warnOfCutOffTasks(view: ClusterView, givenUp: readonly VolumeCopy[]): readonly string[] {
  // An exclusive task stops by itself when its lease ends.
  const mayRunOn = (slot: string) => !isExclusive(view.serviceByName(parseSlot(slot).service)?.spec.Labels ?? {});
  const warnings = givenUp.flatMap(({ node, claim }) => {
    const slots = claim?.slots.filter(mayRunOn) ?? [];
    if (node.status.state !== 'down' || slots.length === 0) return [];
    return `node ${hostnameOf(node)} is down, so ${listed(slots)} may still run there on the earlier files, or start again after a boot, until that host reaches a manager: keep it off if clients could reach it`;
  });
  return [...new Set(warnings)];
}
