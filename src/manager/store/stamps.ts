/**
 * Delays count from timestamps that leaders wrote. If a leader's clock was ahead, its timestamps
 * are in the future, which would lengthen the delays. A new leader therefore first clamps them to
 * its own time.
 */
import { defined } from '../../lib/defined.ts';
import { quarantineMs } from '../../model/network.ts';
import type { Cluster, Network, Node, Service, TableName, Tables, Task } from '../../model/objects.ts';
import type { Store } from './port.ts';

/** `now`: by the leader's clock. */
export async function settleStamps(store: Store, now: number): Promise<void> {
  const settle = async <T extends TableName>(table: T, settled: (object: Tables[T], now: number) => Tables[T]) => {
    const late = [...store.view.list(table)].filter(
      (object) => object.meta.updatedAt > now || settled(object, now) !== object,
    );
    if (late.length === 0) return;
    await store.batch(late, (tx, { id }) => {
      const object = tx.get(table, id);
      if (object !== undefined) tx.update(table, settled(object, tx.now));
    });
  };
  await settle('task', settledTask);
  await settle('node', settledNode);
  await settle('service', settledService);
  await settle('network', settledNetwork);
  await settle('cluster', settledCluster);
}

function settledTask(task: Task, now: number): Task {
  const { notBefore = 0, runningSince = 0, stopAskedAt = 0, endedAt = 0, evictedAt = 0, updateBegunAt = 0 } = task;
  const newest = Math.max(notBefore, runningSince, stopAskedAt, endedAt, evictedAt, updateBegunAt);
  if (newest <= now) return task; // nearly all, and there are many
  const delayMs = Math.max(0, notBefore - task.meta.createdAt);
  const past = { runningSince: now, stopAskedAt: now, endedAt: now, evictedAt: now, updateBegunAt: now };
  return atMost(task, { ...past, notBefore: now + delayMs });
}

function settledNode(node: Node, now: number): Node {
  const status = atMost(node.status, { since: now });
  return atMost(status === node.status ? node : { ...node, status }, { drainedAt: now });
}

function settledService(service: Service, now: number): Service {
  const { updateStatus: before } = service;
  if (before === undefined) return service;
  const updateStatus = atMost(before, { startedAt: now });
  return updateStatus === before ? service : { ...service, updateStatus };
}

function settledNetwork(network: Network, now: number): Network {
  const { resting: before = {} } = network;
  const resting = atMost(before, Object.fromEntries(Object.keys(before).map((key) => [key, now + quarantineMs])));
  return resting === before ? network : { ...network, resting };
}

function settledCluster(cluster: Cluster, now: number): Cluster {
  const resting = Object.entries(cluster.restingPlaces ?? {});
  const settled = resting.map(([id, entry]) => [id, atMost(entry, { until: now + quarantineMs })] as const);
  const networkKeys = cluster.networkKeys && atMost(cluster.networkKeys, { changedAt: now });
  const isSame = networkKeys === cluster.networkKeys && settled.every(([, entry], at) => entry === resting[at]?.[1]);
  return isSame ? cluster : { ...cluster, restingPlaces: Object.fromEntries(settled), ...defined({ networkKeys }) };
}

/** Clamps each field to its limit. Returns the same object if nothing changed. */
function atMost<T extends object>(object: T, limits: { readonly [K in keyof T]?: number }): T {
  const late = Object.entries(limits).filter(([key, limit]) => Number(object[key as keyof T]) > Number(limit));
  return late.length === 0 ? object : { ...object, ...Object.fromEntries(late) };
}
