/**
 * Turns the state of a backup into the one with which a member of the same cluster goes on. What
 * was asked for comes from the backup, and what runs comes from the present. design/recovery.md
 * has the reasons.
 */
import { defined } from '../../lib/defined.ts';
import { refused } from '../../lib/errors.ts';
import { newNode } from '../../manager/ca/ca.ts';
import { isRemovedNode } from '../../manager/dispatcher/removed-node.ts';
import type { Store, Transaction } from '../../manager/store/port.ts';
import { suspendBackups } from '../../manager/writes/backups.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Cluster, Node, Task } from '../../model/objects.ts';
import { isStopped, stopped } from '../../model/services/stopped.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { listKeptNames } from '../../model/volumes/kept.ts';
import { hasNamedVolume } from '../../tasks/mounts.ts';
import { isJob, slotOf, tasksInSlot } from '../../tasks/slot.ts';
import { isLive, isOnNode, isWanted } from '../../tasks/task.ts';
import { meetsSpec } from '../../tasks/up-to-date.ts';
import { mayWriteToBind } from '../../volumes/binds.ts';
import { listChangedImages, type Present } from './undone.ts';

type PresentTask = Present['tasks'][number];

export interface InPlace {
  /** The node that restores. */
  readonly nodeId: string;
  /** When the backup was made, ms since the epoch. */
  readonly madeAt: number;
  readonly present: Present;
}

/**
 * Rewrites the backup's state in `store`, before any manager runs on it. Errors:
 * `failed_precondition` if the backup has the node as removed.
 */
export async function rewriteInPlace(store: Store, { nodeId, madeAt, present }: InPlace): Promise<void> {
  if (isRemovedNode(store.view, nodeId))
    throw refused('this node was removed from the cluster before the backup was made: restore on another one');
  for (const { service } of listChangedImages(store.view, present)) {
    await store.transact((tx) => tx.update('service', stopped(service)));
    // A node would start the earlier task before the orchestrator has stopped it.
    const wanted = [...store.view.tasksOfService(service.id)].filter(isLive);
    await store.batch(wanted, (tx, task) => tx.update('task', { ...task, desired: TaskState.shutdown }));
  }
  await store.batch([...(present.view?.list('node') ?? [])], addLaterNode);
  const live = new Set(present.tasks.filter(isLive).map(({ id }) => id));
  const holders = findAddressHolders(store.view);
  for (const task of present.tasks) await store.transact((tx) => adoptTask(tx, task, { live, holders }));
  await store.transact((tx) => {
    const own = tx.get('node', nodeId);
    if (own === undefined) tx.create('node', { ...newNode(nodeId, 'manager', 'active', tx.now), isUnreported: true });
    else tx.update('node', { ...own, role: 'manager', spec: { ...own.spec, Role: 'manager' } });
    // The other managers may have been stopped for the restore, and get the grace of a restart.
    for (const node of [...tx.list('node')]) {
      if (node.id === nodeId || node.role !== 'manager' || node.status.state !== 'ready') continue;
      const status = {
        ...node.status,
        state: 'disconnected',
        message: 'the cluster was restored',
        since: tx.now,
      } as const;
      tx.update('node', { ...node, status });
    }
    const cluster = tx.cluster();
    if (cluster !== undefined)
      tx.update('cluster', { ...withUnlockKey(cluster, present.unlockKey, tx.now), restoredFrom: madeAt });
    suspendBackups(tx);
  });
}

/**
 * Returns the cluster with today's unlock key. Its owner may have thrown an earlier one away, and
 * would find that out at the next restart.
 */
function withUnlockKey(cluster: Cluster, key: string | undefined, now: number): Cluster {
  const { unlockKey = '', unlockKeyAt: _, ...rest } = cluster;
  if (key === undefined || key === unlockKey) return cluster;
  const spec = { ...cluster.spec, EncryptionConfig: { AutoLockManagers: key !== '' } };
  return { ...rest, spec, ...(key !== '' && { unlockKey: key, unlockKeyAt: now }) };
}

/**
 * Adds a node that has joined since the backup, with the subnet that its containers use. If the
 * backup gives that to another node, the leader takes the node in when it calls.
 */
function addLaterNode(tx: Transaction, { id, spec, role, status, network, ...node }: Node): void {
  const isTaken = ({ network: other }: Node): boolean =>
    other?.gatewaySubnet === network?.gatewaySubnet || other?.ingressAddress === network?.ingressAddress;
  if (tx.get('node', id) !== undefined || isRemovedNode(tx, id) || [...tx.list('node')].some(isTaken)) return;
  const { description, demotions, manager, tunnel } = node;
  tx.create('node', { id, spec, role, status, ...defined({ network, description, demotions, manager, tunnel }) });
}

/** Maps each address of an overlay network to the id of its task or service. */
function findAddressHolders(view: ClusterView): ReadonlyMap<string, string> {
  const holders = [
    ...[...view.list('task')].filter(isLive),
    ...[...view.list('service')].map(({ id, endpoint }) => ({ id, attachments: endpoint?.vips })),
  ];
  return new Map(holders.flatMap((holder) => listAddresses(holder).map((address) => [address, holder.id] as const)));
}

function listAddresses({
  attachments = [],
}: {
  readonly attachments?: Task['attachments'] | undefined;
}): readonly string[] {
  return attachments.flatMap(({ networkId, addresses }) => addresses.map((address) => `${networkId} ${address}`));
}

/**
 * Puts a task that has started since the backup in place of its slot's earlier one, if it has the
 * backup's spec. Its container would otherwise be replaced by an equal one. `live`: the ids of the
 * tasks that are live now.
 */
function adoptTask(
  tx: Transaction,
  task: PresentTask,
  { live, holders }: { readonly live: ReadonlySet<string>; readonly holders: ReadonlyMap<string, string> },
): void {
  const service = tx.get('service', task.serviceId);
  if (service === undefined || isJob(service) || isStopped(service) || tx.get('node', task.nodeId) === undefined)
    return;
  if (task.desired !== TaskState.running || !isOnNode(task) || tx.get('task', task.id)?.nodeId) return;
  const earlier = tasksInSlot(tx, service.id, slotOf(task)).filter(isWanted);
  const last = earlier.at(-1);
  if ((last === undefined && task.pinned !== true) || earlier.some(({ id }) => id !== task.id && live.has(id))) return;
  const others = listAddresses(task).flatMap((address) => holders.get(address) ?? []);
  if (!meetsSpec({ ...task, meta: service.meta }, service.spec, withoutTasks(tx)) || !hasSameData(task, last)) return;
  if (others.some((id) => tx.get('service', id) !== undefined)) return;
  // A task whose address has gone to this one has ended.
  for (const id of [...earlier.map((known) => known.id), ...others]) if (id !== task.id) tx.remove('task', id);
  const { replaces: _, handover: __, stopWait: ___, leave: ____, isStandIn: _____, ...own } = task;
  const { encrypted, volumeDrivers, logDriver } = last ?? {};
  const adopted = { ...defined({ encrypted, volumeDrivers, logDriver }), ...own, specVersion: service.specVersion };
  if (tx.get('task', task.id) === undefined) tx.create('task', adopted);
  else tx.update('task', adopted);
}

/** Hides the backup's tasks from the limit of replicas per node, which today's have met. */
function withoutTasks(view: ClusterView): Pick<ClusterView, 'get' | 'tasksOfNode'> {
  return { get: (table, id) => view.get(table, id), tasksOfNode: () => [] };
}

/**
 * Whether the backup's records of volumes fit the task. If its data has moved since, the nodes'
 * reports have to settle where the next task starts.
 */
function hasSameData({ spec, nodeId }: PresentTask, earlier: Task | undefined): boolean {
  if (!hasNamedVolume(spec) && !mayWriteToBind(spec)) return true;
  return nodeId === earlier?.nodeId && sameSpec(listKeptNames(spec), listKeptNames(earlier.spec));
}
