/**
 * Reacts to node changes. Tasks on a node that was removed, or has been down for a day, become
 * orphaned. Tasks are asked to leave a node that drains, or no longer meets their constraints or
 * reservations.
 */

import type { Node, Task } from '../../model/objects.ts';
import { isTerminal } from '../../model/task-state.ts';
import { constraintsMatch } from '../../model/values/constraint.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { hasRoom, NodeInfo } from '../../scheduler/index.ts';
import { acceptsLeave } from '../../tasks/leave.ts';
import { isOnNode, isWanted } from '../../tasks/task.ts';
import { isSettled } from '../../tasks/up-to-date.ts';
import { waitsForData } from '../../volumes/ownership.ts';
import { type Alarms } from '../store/alarms.ts';
import type { Step } from '../store/commit-loop.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Transaction } from '../store/port.ts';
import { askToLeave, cancelLeave } from '../writes/leave.ts';
import type { OrchestratorOptions } from './options.ts';
import { orphan } from './reconcile/apply.ts';

/** How long a node may be down before its tasks are orphaned, as in SwarmKit. */
export const orphanAfterMs = 24 * 3600 * 1000;

export type Finding =
  'fine' | 'node removed' | 'node down too long' | 'drain' | 'drain cancelled' | 'constraints' | 'resources';

export function examine(task: Task, view: ClusterView, now: number): Finding {
  // A task without a node, or one that has ended, has no container in the wrong place.
  if (task.nodeId === '' || isTerminal(task.status.state)) return 'fine';
  const node = view.get('node', task.nodeId);
  // The node is gone, so no agent will ever report the task's end.
  if (node === undefined) return 'node removed';
  const service = view.get('service', task.serviceId);
  const isDown = node.status.state === 'down';
  // A task whose slot waits for its volume is not orphaned after a day: the slot waits without
  // limit, and the container may still run.
  const isAwaited = () => isWanted(task) && service !== undefined && waitsForData(view, service.spec);
  if (isDown && now >= node.status.since + orphanAfterMs && !isAwaited()) return 'node down too long';
  // A drain also applies to a node that is down: it says that the node's tasks are not to return.
  if (node.spec.Availability === 'drain') return mayDrain(task) ? 'drain' : 'fine';
  if (task.leave?.reason === 'drain' && isWanted(task)) return 'drain cancelled';
  // A pause keeps tasks where they are, and nothing is known of a node that is down.
  if (isDown || node.spec.Availability !== 'active' || !mayEvict(task)) return 'fine';
  // An outdated task is left to the update loop.
  if (service === undefined || !isSettled(task, service)) return 'fine';
  // Check the service's constraints, because the task's copy of them may be older.
  return constraintsMatch(service.spec.TaskTemplate.Placement?.Constraints, node) ? 'fine' : 'constraints';
}

function mayDrain(task: Task): boolean {
  // A global task has nowhere to go: its slot ends with the drain.
  if (task.pinned === true) return false;
  // The task's volume failed to leave, so the task runs here again before the next attempt.
  if (task.returnsTo !== undefined && task.runningSince === undefined) return false;
  return isWanted(task) && acceptsLeave(task, 'drain');
}

function mayEvict(task: Task): boolean {
  return isWanted(task) && acceptsLeave(task, 'eviction');
}

/**
 * Returns the ids of the tasks that exceed the node's capacity; the oldest stay. A task without
 * reservations always fits.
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

export class NodesLoop extends CommitLoop {
  readonly #options: OrchestratorOptions;
  readonly #alarms: Alarms;
  /** Ids of the nodes to check. */
  readonly #nodes = new Set<string>();

  constructor(options: OrchestratorOptions) {
    super({
      ...options,
      name: 'nodes',
      doing: 'looking after the tasks of nodes',
      record: (events) => this.#record(events),
      markAll: () => this.#markAll(),
      run: () => this.work(this.#steps(), { write: enforce, again: ({ nodeId }) => this.#nodes.add(nodeId) }),
    });
    this.#options = options;
    this.#alarms = this.alarms((nodeId) => this.#nodes.add(nodeId));
  }

  #record(events: readonly ChangeEvent[]): boolean {
    for (const event of events) {
      const node = event.table === 'node' ? (event.after ?? event.before) : undefined;
      if (node !== undefined) this.#nodes.add(node.id);
      if (event.table !== 'task' || event.after === undefined) continue;
      this.#markStray(event.after);
      // A task whose request to leave has ended must be checked against the constraints again.
      if (event.before?.leave !== undefined && event.after.leave === undefined) this.#nodes.add(event.after.nodeId);
    }
    return this.#nodes.size > 0;
  }

  /**
   * Marks the task's node if that node is gone, or the task has missed its drain or the end of it.
   */
  #markStray(task: Task): void {
    if (task.nodeId === '') return;
    const node = this.#options.store.view.get('node', task.nodeId);
    const isStray = node?.spec.Availability === 'drain' ? mayDrain(task) : task.leave?.reason === 'drain';
    if (node === undefined || isStray) this.#nodes.add(task.nodeId);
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
    this.spend(tasks.length);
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
  if (finding === 'drain cancelled') return cancelLeave(tx, id);
  if (finding !== 'fine') askToLeave(tx, task, { reason: finding === 'drain' ? 'drain' : 'eviction' });
}
