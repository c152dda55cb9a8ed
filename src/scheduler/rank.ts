/** Which slots of a replicated service stay when it has fewer replicas. Pure. */
import { replicasOf } from '../model/defaults.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { listOwedPorts } from '../tasks/ports/awaited-ports.ts';
import { isServingOn } from '../tasks/serving.ts';
import type { SlotTasks } from '../tasks/slot.ts';
import { isWanted } from '../tasks/task.ts';
import { ownsVolume } from '../volumes/ownership.ts';

/**
 * Splits the slots into those that are kept and those that are surplus.
 *
 * Slots that serve stay before all others. Among equals the order is Swarm's: slots that run come
 * first, then the lower numbers. Each slot counts the slots before it on its node, and the lowest
 * counts stay. So the fullest node loses tasks first, and a slot without a node goes before others.
 *
 * Slots with data of their own are not interchangeable. The lowest numbers stay, whether they run
 * or not, because a new deployment of the service has these numbers, too.
 */
export function rank(
  slots: readonly SlotTasks[],
  spec: ServiceSpec,
  view: ClusterView,
): { readonly staying: readonly SlotTasks[]; readonly surplus: readonly SlotTasks[] } {
  const replicas = replicasOf(spec);
  if (slots.length <= replicas) return { staying: slots, surplus: [] };
  const byNumber = slots.toSorted((one, other) => Number(one.slot) - Number(other.slot));
  if (ownsVolume(view, spec)) return { staying: byNumber.slice(0, replicas), surplus: byNumber.slice(replicas) };
  const runs = ({ running }: SlotTasks) => Number(running !== undefined);
  const worth = new Map(slots.map((slot) => [slot, weigh(slot, view)]));
  const servingFirst = (one: SlotTasks, other: SlotTasks) => (worth.get(other) ?? 0) - (worth.get(one) ?? 0);
  const ordered = byNumber.sort((one, other) => servingFirst(one, other) || runs(other) - runs(one));
  const perNode = new Map<string, number>();
  const ranked = ordered.map((slot) => {
    if (slot.nodeId === '') return { slot, index: Number.POSITIVE_INFINITY };
    const index = perNode.get(slot.nodeId) ?? 0;
    perNode.set(slot.nodeId, index + 1);
    return { slot, index };
  });
  // Infinity − Infinity is not a number: compare, don't subtract.
  const sorted = ranked
    .sort((one, other) => (one.index === other.index ? 0 : one.index < other.index ? -1 : 1))
    .map(({ slot }) => slot)
    .sort(servingFirst);
  return { staying: sorted.slice(0, replicas), surplus: sorted.slice(replicas) };
}

/**
 * Rates how much a slot is worth keeping: most if it serves. A slot that only restarts is likelier
 * to serve again than one whose new release has never served.
 */
function weigh({ tasks }: SlotTasks, view: ClusterView): number {
  const wanted = tasks.filter(isWanted);
  if (wanted.some((task) => isServingOn(task, view.get('node', task.nodeId)))) return 2;
  return wanted.some((task) => listOwedPorts(task).length === 0) ? 1 : 0;
}
