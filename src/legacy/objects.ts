/** Converts the objects that leaders of the first release (9e4b1e2) wrote. */
import type { Store } from '../manager/store/port.ts';
import { isFirstRelease } from '../model/kinds.ts';
import type { Task } from '../model/objects.ts';

/**
 * A new leader calls this before it acts. The node of the leader before it still has the
 * description that it had then. If this is interrupted, the next leader finds the same.
 */
export async function convertObjects(store: Store): Promise<void> {
  const { view } = store;
  if (![...view.list('node')].some(({ role, description }) => role === 'manager' && isFirstRelease(description)))
    return;
  // Only once: a task that a later release started has shown its other container id.
  const isFirstTime = view.cluster()?.isConverted !== true;
  const tasks = [...view.list('task')].filter((task) => isFirstTime || 'evicted' in task);
  await store.batch(tasks, (tx, { id }) => {
    const stored: (Task & { readonly evicted?: true }) | undefined = tx.get('task', id);
    if (stored === undefined) return;
    const { evicted, ...task } = stored;
    const hasShownId = isFirstTime && task.status.container !== undefined;
    if (!hasShownId && evicted !== true) return;
    tx.update('task', {
      ...task,
      ...(hasShownId ? { shownContainerId: id } : {}),
      ...(evicted === true ? { evictedAt: task.endedAt ?? tx.now } : {}),
    });
  });
  await store.transact((tx) => {
    const cluster = tx.cluster();
    if (cluster !== undefined && isFirstTime) tx.update('cluster', { ...cluster, isConverted: true });
  });
}
