/**
 * Checks that the cluster never stops the last task that serves, while its host lives, unless the
 * user's order or settings, or the task's data or host port, demand it. The hosts say who listens.
 */

import { replicasOf } from '../../src/model/defaults.ts';
import type { Service, Task } from '../../src/model/objects.ts';
import { listRoutedPorts } from '../../src/model/routes/routing.ts';
import { ownLabels } from '../../src/model/services/labels.ts';
import { TaskState } from '../../src/model/task-state.ts';
import type { ChangeEvent, ClusterView } from '../../src/model/view.ts';
import { dataFolderOf } from '../../src/model/volumes/data-folders.ts';
import { isShuttingDown } from '../../src/tasks/halt.ts';
import { slotOf, tasksInSlot } from '../../src/tasks/slot.ts';
import { isLive, isWanted } from '../../src/tasks/task.ts';
import { ownsVolume } from '../../src/volumes/ownership.ts';
import { listenPort } from './programs.ts';
import { needsOwnNode } from './shapes.ts';
import type { World } from './world.ts';

export function checkLastServer(world: World, events: readonly ChangeEvent[], view: ClusterView): void {
  const hostOf = ({ nodeId }: Task) => world.agents.find(({ name }) => name === nodeId);
  // The leader cannot know yet of a crash or a death that it has not heard of.
  const mayServe = (task: Task) => {
    const host = hostOf(task);
    if (!isLive(task) || task.status.state !== TaskState.running) return false;
    return host === undefined || host.programs.answered.has(task.id) || host.programs.isFiltered;
  };
  for (const { table, before, after: task } of events) {
    if (table !== 'task' || before === undefined || task === undefined || !isWanted(before) || isWanted(task)) continue;
    if (!before.status.routed?.open.includes(listenPort) || before.status.halted) continue;
    const service = view.get('service', task.serviceId);
    if (service === undefined || !hostOf(task)?.executor.isRunning(task.id)) continue;
    if ([...view.tasksOfService(service.id)].some(mayServe) || isDemanded(task, service, view)) continue;
    world.fail(`task ${task.id} is stopped, although no other task of ${service.spec.Name} serves`);
  }
}

function isDemanded(task: Task, service: Service, view: ClusterView): boolean {
  const { spec } = service;
  const node = view.get('node', task.nodeId);
  if (service.stopped || service.jobStatus || spec.Mode.Replicated?.Replicas === 0 || node === undefined) return true;
  if (!listRoutedPorts(spec).includes(listenPort) || isShuttingDown(node)) return true;
  const next = tasksInSlot(view, service.id, slotOf(task)).findLast(isWanted);
  if (task.leave !== undefined && mustLeaveFirst(task, next, service, view)) return true;
  // Its slot is gone. Slots with data go by their numbers, and a node that is down may be dead.
  if (next === undefined) return task.pinned === true || ownsVolume(view, spec) || node.status.state === 'down';
  return task.specVersion !== service.specVersion && updatesStopFirst(service, view);
}

function mustLeaveFirst(task: Task, next: Task | undefined, { spec }: Service, view: ClusterView): boolean {
  if (task.leave.reason === 'volume' || ownsVolume(view, spec) || dataFolderOf(spec)) return true;
  const writes = task.spec.ContainerSpec.Mounts?.some(({ ReadOnly }) => !ReadOnly);
  // An only replica may write to an image's volume as it stops, and keeps those files.
  const mayKeep = task.status.container?.anonymousVolumes && spec.Mode.Replicated && replicasOf(spec) === 1;
  if ((writes || mayKeep) && spec.UpdateConfig?.Order !== 'start-first') return true;
  // The user wants the node empty, also if the task can run nowhere else.
  if (!next?.nodeId || view.get('node', task.nodeId).status.state === 'down') return true;
  // A bad release is no reason: the old one could have moved.
  if (next.moveBegunAt === undefined) return false;
  return next.failures >= 3 || task.stopAskedAt >= next.moveBegunAt + ownLabels.progressDeadline.read(spec.Labels);
}

function updatesStopFirst({ id, spec, updateStatus, rollbackRevision }: Service, view: ClusterView): boolean {
  if (dataFolderOf(spec) !== undefined) return true;
  if (!updateStatus?.state.startsWith('rollback')) return spec.UpdateConfig?.Order !== 'start-first';
  if (spec.RollbackConfig !== undefined) return spec.RollbackConfig.Order !== 'start-first';
  const left = view.get('revision', `${id}.${rollbackRevision - 1}`)?.spec;
  return needsOwnNode(spec) || [spec, left].some((one) => one?.UpdateConfig?.Order !== 'start-first');
}
