/**
 * Corrects the records of kept volumes that 0.9.0 has stored, so that the next task of each slot
 * has the volumes that its last one had. 0.9.0 gave a volume to another image than the one that had
 * filled it, and marked that of a service which was scaled down to one replica as given up.
 *
 * The records of a removed service stay, since nothing says which image it had. The write that
 * creates it again is refused if it would not get a volume, as it was by 0.9.0.
 */

import { sameSpec } from '../../model/equal.ts';
import type { Service, Task } from '../../model/objects.ts';
import { imageIn } from '../../model/releases/image-pin.ts';
import { ownLabels } from '../../model/services/labels.ts';
import { type KeptVolume, markUsed } from '../../model/volumes/kept.ts';
import { slotOf } from '../../tasks/slot.ts';
import { isLastToRun, listHeldNames } from '../../volumes/kept.ts';
import type { Store, Transaction } from '../store/port.ts';
import { noteMayKeep, putKeptVolume, withdrawSuccessors } from '../writes/kept-volumes.ts';

export async function convertKeptVolumes(store: Store): Promise<void> {
  const { view } = store;
  const keepers = [...view.list('service')].filter(({ keptVolumes }) => keptVolumes !== undefined);
  await store.batch(keepers, (tx, { id }) => convertService(tx, tx.get('service', id)));
  // A task that runs on reports nothing new, so today's leader would not learn of its volumes.
  const tasks = [...view.list('task')].filter(({ status }) => status.container?.anonymousVolumes !== undefined);
  await store.batch(tasks, noteMayKeep);
}

function convertService(tx: Transaction, stored: Service | undefined): void {
  if (stored?.keptVolumes === undefined) return;
  const lastTasks = [...tx.tasksOfService(stored.id)].filter((task) => isLastToRun(tx, task));
  const keptVolumes = stored.keptVolumes.map((kept) => convertRecord(kept, stored, lastTasks));
  const changed = keptVolumes.filter((kept, at) => !sameSpec(kept, stored.keptVolumes?.[at]));
  if (changed.length === 0) return;
  const service = { ...stored, keptVolumes };
  tx.update('service', service);
  for (const kept of changed) putKeptVolume(tx, service, kept);
  for (const task of lastTasks) withdrawSuccessors(tx, service, task);
}

/** `lastTasks` has the last task of each slot that has run. It may have ended, as after a stop. */
function convertRecord(kept: KeptVolume, { spec }: Service, lastTasks: readonly Task[]): KeptVolume {
  const last = lastTasks.find((task) => slotOf(task) === kept.slot);
  if (last !== undefined)
    return listHeldNames(last).includes(kept.name) ? markUsed(kept, last.spec.ContainerSpec.Image) : kept;
  // A service without replicas has no tasks to tell. 0.9.0 would give the volume to its next one.
  const isLeft = kept.unusedSince !== undefined || ownLabels.leaveVolume.read(spec.Labels).includes(kept.name);
  return isLeft ? kept : markUsed(kept, imageIn(spec));
}
