import { explainAwaitedImages } from '../../images/last-copies.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import { formatNodeCommand } from '../../model/cluster/node-command.ts';
import { nanosToMs } from '../../model/defaults.ts';
import { assertMayManage } from '../../model/kinds.ts';
import { lookup } from '../../model/lookup.ts';
import type { Cluster, Node } from '../../model/objects.ts';
import type { NodeSpec } from '../../model/spec.ts';
import { isTerminal, TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { forecastNodeRemoval, forecastNodeUpdate } from '../../scheduler/index.ts';
import { nodeReference } from '../../tasks/name.ts';
import { needsDemotion } from '../../tasks/node-removal.ts';
import type { Transaction } from '../store/port.ts';
import { loseClaims } from '../writes/claims.ts';
import { quarantineNodeNetwork } from '../writes/quarantine.ts';
import { longestCertExpiry } from './cluster.ts';
import { type ControlApiOptions, checkVersion, type Handler } from './context.ts';
import { warnOfDrainedProxy } from './routes/exposure.ts';

const graceMs = 7 * 24 * 3600 * 1000;
/** How long a readmission is valid. */
const readmissionMs = 24 * 3600 * 1000;
const removedNodesMax = 10_000;

export const updateNode: Handler<'node.update'> = async (options, request) => {
  const spec = { ...request.spec, Labels: request.spec.Labels ?? {} };
  checkNodeSpec(spec);
  await options.store.transact((tx) => {
    const node = lookup(tx, 'node', request.id);
    checkVersion(node, request.version);
    if (node.spec.Role === 'manager' && spec.Role === 'worker') checkDemotion(options, tx, node);
    if (node.spec.Role === 'worker' && spec.Role === 'manager') assertMayManage(tx, node);
    const { meta: _, drainedAt: _since, ...draft } = node;
    tx.update('node', { ...draft, spec, ...drained(node, spec, tx.now) });
  });
  return {};
};

export const dryRunNode: Handler<'node.dryRun'> = (options, request) =>
  options.store.transact((tx) => {
    const node = lookup(tx, 'node', request.id);
    if (request.spec === undefined) return forecastNodeRemoval(tx, node, tx.now);
    const spec = { ...request.spec, Labels: request.spec.Labels ?? {} };
    checkNodeSpec(spec);
    if (node.spec.Role === 'manager' && spec.Role === 'worker') checkDemotion(options, tx, node);
    const forecast = forecastNodeUpdate(tx, node, spec, tx.now);
    const routes = warnOfDrainedProxy(tx, { ...node, spec, role: spec.Role });
    const wait = explainAwaitedImages(tx, { ...node, spec }, options.members?.() ?? []);
    return { ...forecast, Warnings: [...forecast.Warnings, ...routes, ...(wait ? [wait.text] : [])] };
  });

/**
 * Returns the node's `drainedAt` for the new spec. A drained node keeps its time, so that other
 * changes of the node do not restart the drain.
 */
function drained(node: Node, spec: NodeSpec, now: number): Pick<Node, 'drainedAt'> {
  if (spec.Availability !== 'drain') return {};
  if (node.spec.Availability !== 'drain') return { drainedAt: now };
  return defined({ drainedAt: node.drainedAt });
}

function checkNodeSpec(spec: NodeSpec): void {
  if (!['worker', 'manager'].includes(spec.Role))
    throw invalid(`invalid Role: "${spec.Role}", only worker and manager are supported`);
  if (!['active', 'pause', 'drain'].includes(spec.Availability))
    throw invalid(`invalid Availability: "${spec.Availability}", only active, pause and drain are supported`);
}

/**
 * Refuses the demotion of the last manager, and a demotion after which no majority of the remaining
 * managers is reachable.
 */
function checkDemotion(options: ControlApiOptions, view: ClusterView, node: Node): void {
  const managers = [...view.list('node')].filter((other) => other.spec.Role === 'manager');
  if (managers.length <= 1) {
    throw new ClusterError('failed_precondition', 'attempting to demote the last manager of the swarm');
  }
  const members = options.members?.() ?? [];
  if (!members.some((member) => member.nodeId === node.id)) return;
  const rest = members.filter((member) => member.nodeId !== node.id);
  const reachable = rest.filter((member) => member.leader || member.reachability === 'reachable').length;
  if (reachable < Math.floor(rest.length / 2) + 1) {
    throw new ClusterError(
      'failed_precondition',
      "can't remove member from the raft: this would result in a loss of quorum",
    );
  }
}

export const readmitNode: Handler<'node.readmit'> = async ({ store }, request) => {
  await store.transact((tx) => {
    const node = lookup(tx, 'node', request.id);
    if (node.status.state === 'ready')
      throw new ClusterError('failed_precondition', `node ${node.id} is ready: there is nothing to readmit`);
    const { meta: _, ...draft } = node;
    tx.update('node', { ...draft, readmission: { ...node.readmission, allowedUntil: tx.now + readmissionMs } });
  });
  return {};
};

export const removeNode: Handler<'node.remove'> = async ({ store, members }, request) => {
  await store.transact((tx) => {
    const node = lookup(tx, 'node', request.id);
    const wait = explainAwaitedImages(tx, node, members?.() ?? []);
    if (wait !== undefined) throw new ClusterError('failed_precondition', `node ${wait.text}`);
    if (needsDemotion(node)) {
      throw new ClusterError(
        'failed_precondition',
        `node ${nodeReference(tx, node)} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal: tscluster node demote ${nodeReference(tx, node)}`,
      );
    }
    if (!request.force && node.status.state === 'ready') {
      const advice = `run "${formatNodeCommand('leave', nodeReference(tx, node))}" on it and wait until "tscluster node ls" shows it as down, or use --force`;
      throw new ClusterError(
        'failed_precondition',
        `node ${nodeReference(tx, node)} is not down and can't be removed: ${advice}`,
      );
    }
    takeOutNode(tx, node.id);
  });
  return {};
};

export const openStream: Handler<'node.openStream'> = async ({ deliver }, { id, streamId, addr }) => ({
  isAsked: (await deliver?.(id, { kind: 'streamOpen', id: streamId, addr })) === true,
});

/** Removes the node, orphans its tasks and revokes its certificate. */
export function takeOutNode(tx: Transaction, nodeId: string): void {
  quarantineNodeNetwork(tx, nodeId);
  refuseCertificate(tx, nodeId);
  const node = tx.get('node', nodeId);
  if (node !== undefined) loseClaims(tx, node);
  tx.remove('node', nodeId);
  orphanTasks(tx, nodeId);
}

/** Marks the live tasks of a removed node as orphaned, because no agent reports them any more. */
function orphanTasks(tx: Transaction, nodeId: string): void {
  for (const task of [...tx.tasksOfNode(nodeId)]) {
    if (isTerminal(task.status.state)) continue;
    const { meta: _, ...draft } = task;
    const status = {
      ...task.status,
      state: TaskState.orphaned,
      timestamp: tx.now,
      message: 'Task belonged to a node that has been deleted.',
    };
    tx.update('task', { ...draft, status, endedAt: tx.now });
  }
}

/**
 * Records the node as removed. The node's certificate is still valid, so managers refuse it by the
 * node's id until it has expired.
 */
function refuseCertificate(tx: Transaction, nodeId: string): void {
  const cluster = tx.cluster();
  if (cluster === undefined) return;
  const until = tx.now + nanosToMs(longestCertExpiry(cluster)) + graceMs;
  const { meta: _, ...draft } = cluster;
  const node = tx.get('node', nodeId);
  const list = node?.role === 'manager' || node?.demotions !== undefined ? 'removedManagers' : 'removedNodes';
  tx.update('cluster', { ...draft, [list]: { ...current(cluster[list], tx.now), [nodeId]: until } });
}

function current(removed: Cluster['removedNodes'] = {}, now: number): Record<string, number> {
  const remaining = Object.entries(removed).filter(([, until]) => until > now);
  return Object.fromEntries(remaining.sort(([, a], [, b]) => a - b).slice(-(removedNodesMax - 1)));
}
