/**
 * Derives each slot's intent from the service's mode; for replicated jobs see `JobProgress`. Pure.
 */

import { replicasOf } from '../../../model/defaults.ts';
import type { Node, Service, Task } from '../../../model/objects.ts';
import { constraintsMatch } from '../../../model/values/constraint.ts';
import type { ClusterView } from '../../../model/view.ts';
import { rank } from '../../../scheduler/rank.ts';
import { hasNeighbours, mayFollow } from '../../../tasks/neighbours.ts';
import type { Slot } from '../../../tasks/slot.ts';
import { isGlobal, slotOf, slotsOf } from '../../../tasks/slot.ts';
import { isInSlot } from '../../../tasks/task.ts';
import type { Intent } from './slot.ts';

/** Slots without an entry need no action. */
type Intents = ReadonlyMap<Slot, Intent>;

export function decideService(service: Service, tasks: Iterable<Task>, view: ClusterView): Intents {
  return isGlobal(service) ? decideGlobal(service, tasks, view) : decideReplicated(service, tasks, view);
}

/**
 * Returns the intent for a slot that has tasks. Undefined: the whole service must be reconciled.
 */
export function intentAt(service: Service, slot: Slot, node: Node | undefined, view: ClusterView): Intent | undefined {
  if (isGlobal(service)) return typeof slot === 'string' ? globalIntent(service, node, view) : undefined;
  return 'keep';
}

/**
 * Keeps as many slots as there are replicas, and removes the rest. Slots with tasks come first,
 * then the lowest free numbers.
 */
function decideReplicated(service: Service, tasks: Iterable<Task>, view: ClusterView): Intents {
  const replicas = replicasOf(service.spec);
  const { staying, surplus } = rank(
    slotsOf(tasks, (id) => view.get('node', id)),
    service.spec,
    view,
  );
  const intents = new Map<Slot, Intent>(surplus.map(({ slot }) => [slot, 'remove']));
  for (const { slot } of staying) intents.set(slot, 'keep');
  for (let slot = 1, count = staying.length; count < replicas; slot++) {
    if (intents.has(slot)) continue;
    intents.set(slot, 'keep');
    count += 1;
  }
  return intents;
}

/** Keeps one slot on every node that fits. The slots are nodes, so the tasks never move. */
function decideGlobal(service: Service, tasks: Iterable<Task>, view: ClusterView): Intents {
  const intents = new Map<Slot, Intent>();
  for (const task of tasks) {
    const slot = slotOf(task);
    if (isInSlot(task) && !intents.has(slot))
      intents.set(slot, globalIntent(service, view.get('node', String(slot)), view));
  }
  for (const node of view.list('node')) {
    if (!intents.has(node.id) && globalIntent(service, node, view) === 'keep') intents.set(node.id, 'keep');
  }
  return intents;
}

/**
 * Returns the intent for a global service's slot on this node. A node that is paused or not ready
 * keeps its task, which may still be running.
 */
export function globalIntent(service: Service, node: Node | undefined, view: ClusterView): Intent {
  if (node === undefined) return 'remove';
  if (node.spec.Availability === 'drain') return 'stop';
  if (!constraintsMatch(service.spec.TaskTemplate.Placement?.Constraints, node)) return 'stop';
  if (!hasNeighbours(view, service.spec, node.id)) return mayFollow(view, service) ? 'stop' : 'pause';
  return node.status.state === 'ready' && node.spec.Availability === 'active' ? 'keep' : 'pause';
}
