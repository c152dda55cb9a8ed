/**
 * Reacts to node changes. Tasks on a node that was removed, or has been down for a day, become
 * orphaned. Tasks whose node no longer meets their constraints or reservations are evicted, newest
 * first, and are replaced as in a drain.
 */

import type { Node, Task } from '../../model/objects.ts';
import { isTerminal } from '../../model/task-state.ts';
import { constraintsMatch } from '../../model/values/constraint.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { hasRoom, NodeInfo } from '../../scheduler/index.ts';
import { isOnNode, isWanted } from '../../tasks/task.ts';
import { isSettled } from '../../tasks/up-to-date.ts';
import { waitsForData } from '../../tasks/volumes.ts';
import { type Alarms } from '../store/alarms.ts';
import type { Step } from '../store/commit-loop.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { LeaderLoop, Transaction } from '../store/port.ts';
import type { OrchestratorOptions } from './options.ts';
import { orphan } from './reconcile/apply.ts';

/** How long a node may be down before its tasks are orphaned, as in SwarmKit. */
export const orphanAfterMs = 24 * 3600 * 1000;

export type Finding = 'fine' | 'node removed' | 'node down too long' | 'constraints' | 'resources';

export function examine(task: Task, view: ClusterView, now: number): Finding {
  if (task.nodeId === '' || isTerminal(task.status.state)) return 'fine';
  const node = view.get('node', task.nodeId);
  if (node === undefined) return 'node removed';
  const service = view.get('service', task.serviceId);
  if (node.status.state === 'down') {
    if (now < node.status.since + orphanAfterMs) return 'fine';
    // Its slot waits without limit, and the container may still run.
    return isWanted(task) && service !== undefined && waitsForData(view, service.spec) ? 'fine' : 'node down too long';
  }
  if (node.spec.Availability !== 'active' || !mayEvict(task)) return 'fine';
  // Check the service's constraints, not the task's copy. Leave outdated tasks to the update loop.
  if (service === undefined || !isSettled(task, service)) return 'fine';
  return constraintsMatch(service.spec.TaskTemplate.Placement?.Constraints, node) ? 'fine' : 'constraints';
}

function mayEvict(task: Task): boolean {
  return isWanted(task) && task.evictedAt === undefined;
}

/**
 * Tasks that exceed the node's capacity; the oldest stay. A task without reservations always fits.
 */
export function tasksOverCapacity(node: Node, view: ClusterView): ReadonlySet<string> {
  const out = new Set<string>();
  if (node.description === undefined || node.spec.Availability !== 'active' || node.status.state !== 'ready')
    return out;
  const info = new NodeInfo(node);
  const tasks = [...view.tasksOfNode(node.id)].filter((task) => mayEvict(task) && isOnNode(task));
  for (const task of tasks) {
    // A stop-first replacement on the same node never runs alongside the old task.
    if (task.handover === 'stop-first' && tasks.some((old) => old.id === task.replaces)) continue;
    if (hasRoom(info, task)) info.put(task);
    else out.add(task.id);
  }
  return out;
}

export class NodesLoop implements LeaderLoop {
  readonly name = 'nodes';
  readonly #options: OrchestratorOptions;
  readonly #loop: CommitLoop;
  readonly #alarms: Alarms;
  /** Ids of the nodes to check. */
  readonly #nodes = new Set<string>();

  constructor(options: OrchestratorOptions) {
    this.#options = options;
    this.#loop = new CommitLoop({
      ...options,
      doing: 'looking after the tasks of nodes',
      record: (events) => this.#record(events),
      markAll: () => this.#markAll(),
      run: () => this.#loop.work(this.#steps(), { write: enforce, again: ({ nodeId }) => this.#nodes.add(nodeId) }),
    });
    this.#alarms = this.#loop.alarms((nodeId) => this.#nodes.add(nodeId));
  }

  start(): void {
    this.#loop.start();
  }

  async stop(): Promise<void> {
    await this.#loop.stop();
  }

  #record(events: readonly ChangeEvent[]): boolean {
    for (const event of events) {
      const node = event.table === 'node' ? (event.after ?? event.before) : undefined;
      if (node !== undefined) this.#nodes.add(node.id);
      if (event.table === 'task' && event.after !== undefined) this.#markStray(event.after);
    }
    return this.#nodes.size > 0;
  }

  /** Marks the task's node if that node no longer exists. */
  #markStray({ nodeId }: Task): void {
    if (nodeId !== '' && this.#options.store.view.get('node', nodeId) === undefined) this.#nodes.add(nodeId);
  }

  *#markAll(): Generator<undefined, void> {
    const { view } = this.#options.store;
    for (const node of view.list('node')) this.#nodes.add(node.id);
    for (const task of [...view.list('task')]) {
      this.#markStray(task);
      yield;
    }
  }

  *#steps(): Generator<Step<Task>, void> {
    const { store, clock } = this.#options;
    for (const id of this.#nodes) {
      this.#nodes.delete(id);
      this.#alarms.set(id, orphanAt(store.view.get('node', id), clock.now()));
      yield this.#misplacedOn(id);
    }
  }

  #misplacedOn(nodeId: string): readonly Task[] {
    const { store, clock } = this.#options;
    const node = store.view.get('node', nodeId);
    const out = node === undefined ? new Set<string>() : tasksOverCapacity(node, store.view);
    const tasks = [...store.view.tasksOfNode(nodeId)];
    this.#loop.spend(tasks.length);
    return tasks.filter((task) => out.has(task.id) || examine(task, store.view, clock.now()) !== 'fine');
  }
}

function orphanAt(node: Node | undefined, now: number): number | undefined {
  const at = node?.status.state === 'down' ? node.status.since + orphanAfterMs : undefined;
  return at !== undefined && at > now ? at : undefined;
}

function enforce(tx: Transaction, { id }: Task): void {
  const task = tx.get('task', id);
  if (task === undefined) return;
  const node = tx.get('node', task.nodeId);
  const crowded = node !== undefined && tasksOverCapacity(node, tx).has(id);
  const finding = crowded ? 'resources' : examine(task, tx, tx.now);
  if (finding === 'node removed') return orphan(tx, id, 'Task belonged to a node that has been deleted.');
  if (finding === 'node down too long') return orphan(tx, id, 'Task belonged to a node that has been down for a day.');
  if (finding === 'fine') return;
  tx.update('task', { ...task, evictedAt: tx.now });
}
