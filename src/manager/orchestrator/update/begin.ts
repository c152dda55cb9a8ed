/**
 * The first step of an update in one slot: it creates a task of the new spec, beside or after the
 * old one. Pure.
 */

import { nonEmpty } from '../../../lib/defined.ts';
import type { Node, Service, Task, UpdateOrder } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import type { ClusterView } from '../../../model/view.ts';
import { listPortsToAwait } from '../../../tasks/ports/awaited-ports.ts';
import { isServing } from '../../../tasks/serving.ts';
import { hasContainer, isWanted, mayRunOn } from '../../../tasks/task.ts';
import { hasOtherLimit, isOutdated } from '../../../tasks/up-to-date.ts';
import type { Action, Creation } from '../reconcile/action.ts';
import { stop } from '../reconcile/action.ts';
import { assignRoles, pickNearest } from '../reconcile/pair.ts';

export interface BeginContext {
  readonly now: number;
  readonly service: Service;
  readonly order: UpdateOrder;
  readonly view: ClusterView;
  nodeOf(id: string): Node | undefined;
}

/**
 * Returns the actions that begin the update of a slot, or none if a task has the new spec already.
 * `inSlot`: the tasks that belong to the slot, oldest first.
 */
export function decideBegin(inSlot: readonly Task[], context: BeginContext): readonly Action[] {
  const { now, order } = context;
  // The slot has no tasks, because the same change has scaled it away.
  if (inSlot.length === 0) return [];
  const roles = assignRoles(inSlot, { ...context, isOutdated: (task) => !isCurrent(task, context) });
  if ([roles.fresh, roles.old].some((task) => task !== undefined && isCurrent(task, context))) return [];
  const mayRun = (task: Task) => mayRunOn(task, context.nodeOf(task.nodeId));
  const isThere = (task: Task) => task.status.state === TaskState.running && mayRun(task);
  // Only start-first lets the old release come back beside the new one.
  const candidates = inSlot
    .filter((task) => [roles.old, roles.fresh, roles.standby].includes(task) && !isCurrent(task, context))
    .filter((task) => isThere(task) || (order === 'start-first' && (isServing(task) || task.isStandIn === true)));
  const old = pickNearest(candidates, context);
  const standsBy = (task: Task) => task === roles.standby && (order === 'start-first' || isCurrent(task, context));
  const stops = inSlot
    .filter((task) => isWanted(task) && task !== old && !standsBy(task))
    .map((task) => stop(task, context));
  const awaitedPorts = listPortsToAwait(inSlot, context.service, context.view);
  const creation = { kind: 'create', restarts: [], updateBegunAt: now, ...nonEmpty({ awaitedPorts }) } as const;
  if (old !== undefined) return [...stops, beside(old, order, creation)];
  // No wanted task is running, so the new task waits only for tasks that are still stopping. It
  // takes the room of a task that has started, since a task that is only prepared is gone at once.
  const last = inSlot.filter(hasContainer).findLast(mayRun) ?? inSlot.findLast(mayRun);
  if (last === undefined) return [...stops, { ...creation, desired: TaskState.running }];
  return [...stops, { ...creation, desired: TaskState.ready, notBefore: now, replaces: last.id }];
}

/**
 * Whether the task needs no update. A changed `MaxReplicas` always counts as outdated here, because
 * the caller passes only slots that need an update.
 */
function isCurrent(task: Task, { service, nodeOf }: BeginContext): boolean {
  return !isOutdated(task, service, nodeOf(task.nodeId)) && !hasOtherLimit(task, service.spec);
}

function beside(
  old: Task,
  handover: UpdateOrder,
  creation: Omit<Creation, 'desired'> & { readonly updateBegunAt: number },
): Creation {
  if (handover === 'start-first') return { ...creation, replaces: old.id, handover, desired: TaskState.running };
  return { ...creation, replaces: old.id, handover, desired: TaskState.ready, notBefore: creation.updateBegunAt };
}
