/**
 * Finds the earlier release that a slot goes back to by itself. A release that cannot start must
 * not keep a slot down whose old task has ended meanwhile. But old code must not meet data that new
 * code has changed, so in any doubt the slot waits for a rollback. Pure.
 */

import type { Service, Task } from '../../../model/objects.ts';
import type { TaskSpec } from '../../../model/spec.ts';
import { TaskState } from '../../../model/task-state.ts';
import type { ClusterView } from '../../../model/view.ts';
import { isDataMount } from '../../../model/volumes/data.ts';
import { migrationsOf } from '../../../releases/migration.ts';
import { mayMove, shouldRestart } from '../../../tasks/restarts.ts';
import { slotOf } from '../../../tasks/slot.ts';
import { endedByItself, mayHaveStarted } from '../../../tasks/task.ts';
import { isSettled } from '../../../tasks/up-to-date.ts';
import type { SlotContext } from './action.ts';
import { awaitsUpdateLoop } from './handover.ts';
import { assignRoles } from './pair.ts';

/**
 * Returns the task whose spec the slot goes on with once its update has paused. `inSlot`: the
 * slot's tasks, oldest first.
 */
export function findFallback(inSlot: readonly Task[], context: SlotContext): Task | undefined {
  const { service, view } = context;
  const rejected = inSlot.at(-1);
  if (rejected?.specVersion !== service.specVersion) return undefined;
  if (service.updateStatus?.state !== 'paused' && !mayPauseUpdate(rejected, context)) return undefined;
  if (rejected.status.state !== TaskState.rejected || !endedByItself(rejected)) return undefined;
  const lastStarted = findLastRelease(inSlot, service);
  if (lastStarted === undefined || !(endedByItself(lastStarted) ? shouldRestart(lastStarted) : mayMove(lastStarted)))
    return undefined;
  const { old, fresh, standby } = assignRoles(inSlot, context);
  // If other tasks have the roles, go back only if the task that ran last is the old or the standby
  // task. After two withdrawn releases, that task is still the one that both were to replace.
  if ((fresh ?? old) !== undefined && fresh !== rejected && ![old, standby].includes(lastStarted)) return undefined;
  return mayHaveNewData(lastStarted, service, view) ? undefined : lastStarted;
}

/** Whether the running update made the task, and has yet to judge its failure. */
function mayPauseUpdate(task: Task, context: SlotContext): boolean {
  const { state, startedAt = 0 } = context.service.updateStatus ?? {};
  return state === 'updating' && (task.updateBegunAt ?? 0) >= startedAt && awaitsUpdateLoop(task, context);
}

/** Returns the last task that ran in the slot, if its release is an earlier one that may return. */
export function findLastRelease(inSlot: readonly Task[], service: Service): Task | undefined {
  const lastStarted = inSlot.findLast(({ runningSince }) => runningSince !== undefined);
  return lastStarted === undefined || lastStarted.isSuperseded === true || isSettled(lastStarted, service)
    ? undefined
    : lastStarted;
}

function mayHaveNewData(lastStarted: Task, service: Service, view: ClusterView): boolean {
  // A recovered store may have forgotten the releases that followed.
  if ((lastStarted.runningSince ?? 0) < (view.cluster()?.recoveredAt ?? 0)) return true;
  // The service's migrations may have changed the data: the new task got its node only after them.
  if (migrationsOf(service.spec.Labels).length > 0) return true;
  if ([...view.tasksOfService(service.id)].some((task) => supersedes(task, lastStarted))) return true;
  // The same release may have reached the files through another service.
  return [...view.list('service')].some(
    ({ id, spec, meta, revisedAt = meta.createdAt }) =>
      id !== service.id &&
      revisedAt > (lastStarted.runningSince ?? 0) &&
      listSharedSources(spec.TaskTemplate, lastStarted.spec).length > 0,
  );
}

/** Whether `task` may have run later code of the same service in the slot or files of `old`. */
export function supersedes(task: Task, old: Task): boolean {
  if (task.specVersion <= old.specVersion || !mayHaveStarted(task)) return false;
  return (
    slotOf(task) === slotOf(old) || listSharedSources(task.spec, old.spec).some((source) => !source.includes('.Task.'))
  );
}

/** Lists the volumes and host paths that are data of `writer`, and that `user` mounts. */
function listSharedSources(writer: TaskSpec, user: TaskSpec): readonly string[] {
  const used = (user.ContainerSpec.Mounts ?? []).flatMap(({ Source }) => Source || []);
  return (writer.ContainerSpec.Mounts ?? [])
    .flatMap((mount) => (isDataMount(mount) && mount.Source) || [])
    .filter((source) => used.some((other) => `${source}/`.startsWith(`${other}/`) || other.startsWith(`${source}/`)));
}
