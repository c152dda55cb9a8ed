/**
 * The allocator's decisions as data, and the functions that write them to the store. Writing
 * decides nothing, so a repeated write allocates the same addresses and ports.
 */
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { sameSpec } from '../../model/equal.ts';
import { encryptionOf, networksOf } from '../../model/networks/network.ts';
import type { NetworkAddresses, NetworkAllocation, NodeNetwork, ServiceEndpoint, Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { isWanted } from '../../tasks/task.ts';
import type { Transaction } from '../store/port.ts';
import { quarantineAddresses } from '../writes/quarantine.ts';
import { fits, isAllocated, needsEndpoint } from './endpoint.ts';

/** The allocation for one object, or the reason why it failed (`err`). */
export type Decision =
  | { readonly table: 'network'; readonly id: string; readonly allocation: NetworkAllocation }
  | { readonly table: 'network'; readonly id: string; readonly err: string }
  | { readonly table: 'node'; readonly id: string; readonly network: NodeNetwork }
  | { readonly table: 'node'; readonly id: string; readonly err: string }
  /** `endpoint` is undefined if the service needs no endpoint any more. */
  | { readonly table: 'service'; readonly id: string; readonly endpoint: ServiceEndpoint | undefined }
  | { readonly table: 'service'; readonly id: string; readonly err: string }
  | { readonly table: 'task'; readonly id: string; readonly attachments: readonly NetworkAddresses[] }
  | { readonly table: 'task'; readonly id: string; readonly err: string };

const waitingMessage = 'waiting for network addresses';
const pendingMessage = 'pending task scheduling';

export function keyOf({ table, id }: Pick<Decision, 'table' | 'id'>): string {
  return `${table}/${id}`;
}

/** Whether the task waits for the allocator. */
export function isWaiting(task: Task): boolean {
  return task.status.state === TaskState.new && isWanted(task);
}

/** Whether the object is fully allocated or deleted. */
export function isSettled(view: ClusterView, { table, id }: Pick<Decision, 'table' | 'id'>): boolean {
  switch (table) {
    case 'network':
      return view.get('network', id)?.allocation !== undefined || view.get('network', id) === undefined;
    case 'node':
      return view.get('node', id)?.network !== undefined || view.get('node', id) === undefined;
    case 'service': {
      const service = view.get('service', id);
      return service === undefined || isAllocated(service, (network) => view.get('network', network));
    }
    case 'task': {
      const task = view.get('task', id);
      return task === undefined || !isWaiting(task);
    }
  }
}

/**
 * Stores an allocation, or its error. Returns false if the object is already allocated or already
 * has this error. Throws a conflict if the decision is stale.
 */
export function write(tx: Transaction, decision: Decision): boolean {
  if (isSettled(tx, decision)) return false;
  switch (decision.table) {
    case 'network':
      return writeNetwork(tx, decision);
    case 'node':
      return writeNode(tx, decision);
    case 'service':
      return writeService(tx, decision);
    case 'task':
      return writeTask(tx, decision);
  }
}

type Of<T extends Decision['table']> = Extract<Decision, { readonly table: T }>;

function writeNetwork(tx: Transaction, decision: Of<'network'>): boolean {
  const network = tx.get('network', decision.id);
  if (network === undefined || isReported(tx, decision)) return false;
  const { meta: _, allocationError: __, ...draft } = network;
  const change = 'allocation' in decision ? { allocation: decision.allocation } : { allocationError: decision.err };
  tx.update('network', { ...draft, ...change });
  return true;
}

function writeNode(tx: Transaction, decision: Of<'node'>): boolean {
  const node = tx.get('node', decision.id);
  if (node === undefined || isReported(tx, decision)) return false;
  const { meta: _, ...draft } = node;
  const change =
    'network' in decision ? { network: decision.network } : { networkProblems: [{ message: decision.err }] };
  tx.update('node', { ...draft, ...change });
  return true;
}

function writeService(tx: Transaction, decision: Of<'service'>): boolean {
  const service = tx.get('service', decision.id);
  if (service === undefined || isReported(tx, decision)) return false;
  const { meta: _, endpoint: old, endpointError: __, ...draft } = service;
  if ('err' in decision) {
    tx.update('service', { ...draft, ...defined({ endpoint: old }), endpointError: decision.err });
    return true;
  }
  const { endpoint } = decision;
  const network = (id: string) => tx.get('network', id);
  const isRight = endpoint === undefined ? !needsEndpoint(service, network) : fits(service, endpoint, network);
  if (!isRight) throw outdated(decision);
  quarantineAddresses(tx, freedBy(old, endpoint));
  // The endpoint gets the current spec version, because a decision for an earlier spec may fit the
  // current spec too.
  const own = endpoint === undefined ? {} : { endpoint: { ...endpoint, specVersion: service.specVersion } };
  tx.update('service', { ...draft, ...own });
  return true;
}

/** Lists the virtual IPs that the endpoint `old` has and `next` lacks. */
function freedBy(old: ServiceEndpoint | undefined, next: ServiceEndpoint | undefined): readonly NetworkAddresses[] {
  return (old?.vips ?? []).filter((vip) => !next?.vips.some((held) => sameSpec(held, vip)));
}

function writeTask(tx: Transaction, decision: Of<'task'>): boolean {
  const task = tx.get('task', decision.id);
  if (task === undefined || isReported(tx, decision)) return false;
  const { meta: _, ...draft } = task;
  if ('err' in decision) {
    tx.update('task', { ...draft, status: { ...task.status, message: waitingMessage, err: decision.err } });
    return true;
  }
  const { attachments } = decision;
  const networkIds = attachments.map(({ networkId }) => networkId);
  if (!sameSpec(networksOf(task.spec), networkIds)) throw outdated(decision);
  const status = { ...task.status, state: TaskState.pending, timestamp: tx.now, message: pendingMessage, err: '' };
  const allocated = attachments.length === 0 ? {} : { attachments, ...encryptionOf(task.spec, tx) };
  tx.update('task', { ...draft, ...allocated, status });
  return true;
}

function outdated(decision: Decision): ClusterError {
  return new ClusterError('conflict', `${keyOf(decision)} has changed since it was allocated something`);
}

/** Whether the decision's error is already stored on the object. */
export function isReported(view: ClusterView, decision: Decision): boolean {
  if (!('err' in decision)) return false;
  const { table, id, err } = decision;
  switch (table) {
    case 'network':
      return view.get('network', id)?.allocationError === err;
    case 'node':
      return sameSpec(view.get('node', id)?.networkProblems, [{ message: err }]);
    case 'service':
      return view.get('service', id)?.endpointError === err;
    case 'task': {
      const status = view.get('task', id)?.status;
      return status?.err === err && status.message === waitingMessage;
    }
  }
}
