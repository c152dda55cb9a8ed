/**
 * The first step of an update in one slot: it creates a task of the new spec, beside or after the
 * old one. Pure.
 */

import { nonEmpty } from '../../../lib/defined.ts';
import type { Node, Service, Task, UpdateOrder } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import { isWorking, listPortsToAwait } from '../../../tasks/proof.ts';
import { isLost, isWanted, mayRunOn } from '../../../tasks/task.ts';
import { hasOtherLimit, isOutdated } from '../../../tasks/up-to-date.ts';
import type { Action, Creation } from '../reconcile/action.ts';
import { stop } from '../reconcile/action.ts';

export interface BeginContext {
  readonly now: number;
  readonly service: Service;
  readonly order: UpdateOrder;
  nodeOf(id: string): Node | undefined;
}

/**
 * Returns the actions that begin the update of a slot, or none if a task has the new spec already.
 * `kept`: the tasks that belong to the slot, oldest first.
 */
export function decideBegin(kept: readonly Task[], context: BeginContext): readonly Action[] {
  const { now, order } = context;
  // A task on a down node may meet a new placement, while the successor that waits has the old one.
  const isStandby = (task: Task) =>
    task !== kept.findLast(isWanted) && isLost(task, context.nodeOf(task.nodeId)) && isCurrent(task, context);
  const wanted = kept.filter((task) => isWanted(task) && !isStandby(task));
  if (wanted.some((task) => isCurrent(task, context))) return [];
  const mayRun = (task: Task) => mayRunOn(task, context.nodeOf(task.nodeId));
  const started = wanted.filter((task) => task.status.state === TaskState.running && mayRun(task));
  const running = started.findLast(isWorking) ?? started.at(-1);
  const stops = wanted.filter((task) => task !== running).map((task) => stop(task, context));
  const awaitedPorts = listPortsToAwait(kept, context.service);
  const creation = { kind: 'create', restarts: [], updateBegunAt: now, ...nonEmpty({ awaitedPorts }) } as const;
  if (running !== undefined) return [...stops, beside(running, order, creation)];
  // No wanted task is running, so the new one waits only for tasks that are still stopping.
  const last = kept.findLast(mayRun);
  if (last === undefined) return [...stops, { ...creation, desired: TaskState.running }];
  return [...stops, { ...creation, desired: TaskState.ready, notBefore: now, replaces: last.id }];
}

/**
 * A changed `MaxReplicas` counts as outdated here: the caller passes only slots that need an
 * update.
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
