/** The one change of the cluster's record of kills for lack of memory. */

import { defined } from '../../lib/defined.ts';
import type { Task } from '../../model/objects.ts';
import { getMemoryLimit, isCurrentKill, type MemoryKill, memoryKillsMax } from '../../model/services/memory-kill.ts';
import { displayName, getHostname } from '../../tasks/name.ts';
import type { Transaction } from '../store/port.ts';

/**
 * Records that the task was killed for lack of memory, unless its service has a current record. So
 * a crash loop writes the cluster's object only once a day.
 */
export function noteMemoryKill(tx: Transaction, task: Task): void {
  const cluster = task.status.container?.exitReason === 'out of memory' ? tx.cluster() : undefined;
  if (cluster === undefined) return;
  const isCurrent = (kill: MemoryKill): boolean => isCurrentKill(kill, tx.get('service', kill.serviceId), tx.now);
  const kills = (cluster.memoryKills ?? []).filter(isCurrent);
  if (kills.length >= memoryKillsMax || kills.some(({ serviceId }) => serviceId === task.serviceId)) return;
  const kill: MemoryKill = {
    serviceId: task.serviceId,
    task: displayName(task, tx.get('node', task.nodeId)),
    hostname: getHostname(tx, task.nodeId),
    ...defined({ limitBytes: getMemoryLimit(task.spec) }),
    at: tx.now,
  };
  if (isCurrent(kill)) tx.update('cluster', { ...cluster, memoryKills: [...kills, kill] });
}
