/**
 * Delays count from timestamps that leaders wrote. If a leader's clock was ahead, its timestamps
 * are in the future, which would lengthen the delays. A new leader therefore first clamps them to
 * its own time.
 */
import { defined } from '../../lib/defined.ts';
import type { Pace } from '../../lib/pace.ts';
import { quarantineMs } from '../../model/networks/network.ts';
import { listResting, type Resting, withResting } from '../../model/networks/resting.ts';
import type { Cluster, Network, Node, Service, TableName, Tables, Task } from '../../model/objects.ts';
import type { Store } from './port.ts';

/** Clamps the stored timestamps that lie too far ahead of `now`, the time by the leader's clock. */
export async function settleStamps(store: Store, now: number, pace: Pace): Promise<void> {
  const settle = async <T extends TableName>(table: T, settled: (object: Tables[T], now: number) => Tables[T]) => {
    const late: Tables[T][] = [];
    await pace.each(store.view.list(table), (object) => {
      if (object.meta.updatedAt > now || settled(object, now) !== object) late.push(object);
    });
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

/**
 * A limit for each timestamp of `T`. The type requires them all, so that a timestamp which is added
 * to `T` cannot be forgotten here.
 */
type Limits<T> = Record<Extract<keyof T, `${string}At` | `${string}Since`>, number>;

function settledTask(task: Task, now: number): Task {
  const delayMs = Math.max(0, (task.notBefore ?? 0) - task.meta.createdAt);
  const limits: Limits<Task> = {
    runningSince: now,
    acceptingSince: now,
    servingSince: now,
    lastStepAt: now,
    stopAskedAt: now,
    endedAt: now,
    updateBegunAt: now,
    moveBegunAt: now,
  };
  const { renews, stopWait } = task;
  let settled = atMost(atMost(task, limits), { notBefore: now + delayMs });
  settled = withField(settled, 'renews', renews && atMost(renews, { since: now }));
  // A wait that still goes on needs no limit here: its end follows from the other task's
  // `stopAskedAt`.
  if (stopWait?.taskId === undefined)
    settled = withField(settled, 'stopWait', stopWait && atMost(stopWait, { until: now }));
  const restarts = task.restarts.some((at) => at > now) ? task.restarts.map((at) => Math.min(at, now)) : task.restarts;
  return withField(withField(settled, 'restarts', restarts), 'leave', task.leave && atMost(task.leave, { since: now }));
}

function settledNode(node: Node, now: number): Node {
  const limits: Limits<Node> = { drainedAt: now };
  return withField(atMost(node, limits), 'status', atMost(node.status, { since: now }));
}

function settledService(service: Service, now: number): Service {
  const { meta, revisedAt = meta.createdAt, updateStatus, jobStatus, deployed } = service;
  const limits: Limits<Service> = { revisedAt: now, startedAt: now };
  const revised = atMost(revisedAt > now ? { ...service, revisedAt } : service, limits);
  const updated = withField(
    withField(revised, 'deployed', deployed && atMost(deployed, { At: now })),
    'updateStatus',
    updateStatus && atMost(updateStatus, { startedAt: now, completedAt: now, pausedAt: now }),
  );
  return withField(updated, 'jobStatus', jobStatus && atMost(jobStatus, { lastExecution: now }));
}

function settledNetwork(network: Network, now: number): Network {
  const [resting, limit] = [listResting(network), now + quarantineMs];
  if (resting.every(([, until]) => until <= limit)) return network;
  const settled = resting.map(([address, until]): Resting => [address, Math.min(until, limit)]);
  return withResting(network, settled);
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
  let settled = object;
  for (const key in limits) if (Number(object[key]) > Number(limits[key])) settled = { ...settled, [key]: limits[key] };
  return settled;
}

/**
 * Returns the object with this value in the field, or the same object if it has the value already.
 */
function withField<T, K extends keyof T>(object: T, key: K, value: T[K] | undefined): T {
  return object[key] === value ? object : { ...object, [key]: value };
}
