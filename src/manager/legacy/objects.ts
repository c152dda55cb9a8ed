/** Converts the objects that leaders of earlier releases wrote. */

import { isFirstRelease } from '../../model/kinds.ts';
import type { Task } from '../../model/objects.ts';
import { isStopped, started } from '../../model/stopped.ts';
import { acceptsLeave } from '../../tasks/leave.ts';
import type { Store } from '../store/port.ts';
import { changeBackupStatus } from '../volumes/backups.ts';

/**
 * Converts the objects that earlier releases have stored to today's form. A new leader calls this
 * before it acts. If it is interrupted, the next leader finds the same.
 */
export async function convertObjects(store: Store): Promise<void> {
  await convertEvictions(store);
  await keepContainerIds(store);
  await startStoppedServices(store);
}

/** A restore of 0.2.0 stopped whole services, and has ended with its leader. */
async function startStoppedServices(store: Store): Promise<void> {
  if (store.view.cluster()?.backups?.stoppedServices === undefined) return;
  await store.transact((tx) => {
    const ids = tx.cluster()?.backups?.stoppedServices ?? [];
    for (const service of ids.flatMap((id) => tx.get('service', id) ?? []))
      if (isStopped(service)) tx.update('service', started(service));
    changeBackupStatus(tx, ({ stoppedServices: _, ...status }) => status);
  });
}

/** 9e4b1e2 wrote `evicted`, and the next two releases `evictedAt`. */
async function convertEvictions(store: Store): Promise<void> {
  const tasks = [...store.view.list('task')].filter((task) => 'evicted' in task || 'evictedAt' in task);
  if (tasks.length === 0) return;
  await store.batch(tasks, (tx, { id }) => {
    const stored: (Task & { readonly evicted?: true; readonly evictedAt?: number }) | undefined = tx.get('task', id);
    if (stored === undefined) return;
    const { evicted: _, evictedAt = stored.endedAt ?? tx.now, ...task } = stored;
    const leave = { reason: 'eviction', since: Math.min(evictedAt, tx.now) } as const;
    tx.update('task', acceptsLeave(task, 'eviction') ? { ...task, leave } : task);
  });
}

/** Of 9e4b1e2. The node of the last leader still has the description that it had then. */
async function keepContainerIds(store: Store): Promise<void> {
  const { view } = store;
  if (![...view.list('node')].some(({ role, description }) => role === 'manager' && isFirstRelease(description)))
    return;
  // Only once: a task that a later release started has shown its other container id.
  if (view.cluster()?.isConverted === true) return;
  await store.batch([...view.list('task')], (tx, { id }) => {
    const task = tx.get('task', id);
    if (task?.status.container !== undefined) tx.update('task', { ...task, shownContainerId: id });
  });
  await store.transact((tx) => {
    const cluster = tx.cluster();
    if (cluster !== undefined) tx.update('cluster', { ...cluster, isConverted: true });
  });
}
