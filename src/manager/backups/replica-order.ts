/**
 * Lets the replicas of a service start in the order of their restores; `sortNewestFirst` explains
 * why the order matters. Without the wait, a replica whose node is slow to fetch the image would
 * start after later ones.
 */

import type { Node, Task } from '../../model/objects.ts';
import { isJobSpec } from '../../model/services/job.ts';
import { isStopped } from '../../model/services/stopped.ts';
import type { ClusterView } from '../../model/view.ts';
import { hasContainer, isLiveOn } from '../../tasks/task.ts';
import { listRestoredOwners } from '../../volumes/backups/backups.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import type { SavedVolume } from './catalogue.ts';
import { type BackupContext, waitUntil } from './context.ts';
import { listTasksInTheWay } from './restore-plan.ts';

/**
 * How long to wait for a task to get a node. A task that has none by then waits for something else,
 * such as room.
 */
const placementLimitMs = 10_000;
const startLimitMs = 10 * 60_000;

/**
 * Waits until the replica with this restored volume is starting, if a `later` volume belongs to
 * another replica. Waiting until the replica is healthy would not work, because its health may
 * depend on the other replicas.
 */
export async function letReplicaStart(
  context: BackupContext,
  saved: SavedVolume,
  node: Node,
  later: readonly SavedVolume[],
): Promise<void> {
  const { view } = context.store;
  for (const { slot, spec } of listRestoredOwners(view, saved).filter((owner) => goesFirst(view, owner, later))) {
    const findTask = (): Task | undefined =>
      listTasksInTheWay(view, { volume: saved.volume, to: node.id }).find(
        ({ serviceName }) => serviceName === spec.Name,
      );
    context.progress.begin(`waiting for ${slot} to start before the replicas with older files`);
    await waitUntil(context, placementLimitMs, () => findTask() !== undefined);
    if (!(await waitForContainer(context, findTask())))
      context.progress.warn(
        `${slot} has not started yet, so replicas with older files may start first: if they form one database, check afterwards that it has rejoined`,
      );
  }
}

/** Whether the replica can start now, while another one of its service still awaits its files. */
function goesFirst(view: ClusterView, { spec, own }: VolumeConsumer, later: readonly SavedVolume[]): boolean {
  const service = view.serviceByName(spec.Name);
  if (service === undefined || isStopped(service) || isJobSpec(service.spec)) return false;
  if (later.some(({ volume }) => own.includes(volume))) return false;
  return later.some((next) => listRestoredOwners(view, next).some((other) => other.spec.Name === spec.Name));
}

/**
 * Waits for the task's container, and returns whether the task got one. The task's failure ends the
 * wait, so a bad image delays nothing.
 */
async function waitForContainer(context: BackupContext, placed: Task | undefined): Promise<boolean> {
  if (placed === undefined) return false;
  const { view } = context.store;
  await waitUntil(context, startLimitMs, () => {
    const task = view.get('task', placed.id);
    return task === undefined || hasContainer(task) || !isLiveOn(task, view.get('node', task.nodeId));
  });
  return hasContainer(view.get('task', placed.id) ?? placed);
}
