/**
 * Pending tasks, grouped by service and spec version. The scheduler filters nodes once per group.
 */
import { assert } from '../../lib/assert.ts';
import type { Task } from '../../model/objects.ts';
import { groupKey } from '../../scheduler/index.ts';

interface Entry {
  readonly task: Task;
  /** Whether the scheduler has tried the task and found no node for it. */
  isTried: boolean;
}

export class PendingGroup {
  readonly #entries = new Map<string, Entry>();
  #untried = 0;
  /**
   * The number of tasks in a handover. Such a task may fit its predecessor's node when the group's
   * other tasks do not.
   */
  #successors = 0;
  /** Ids of preassigned tasks, by node. */
  #byNode: Map<string, Set<string>> | undefined;

  get size(): number {
    return this.#entries.size;
  }

  /** The group's tasks, in the order in which they became pending. */
  get tasks(): readonly Task[] {
    return Array.from(this.#entries.values(), ({ task }) => task);
  }

  /** Any task of the group. */
  get sample(): Task | undefined {
    for (const { task } of this.#entries.values()) return task;
    return undefined;
  }

  /** Whether all tasks were found unschedulable, and `sample` is representative of them. */
  get isTried(): boolean {
    return this.#untried === 0 && this.#successors === 0;
  }

  /** Lists the preassigned tasks to check again after resources were freed on these nodes. */
  concernedBy(freed: ReadonlySet<string>): readonly Task[] {
    const near = new Set([...freed].flatMap((nodeId) => [...(this.#byNode?.get(nodeId) ?? [])]));
    if (this.isTried) return [...near].flatMap((id) => this.#entries.get(id)?.task ?? []);
    const isOpen = ({ task, isTried }: Entry) => !isTried || task.handover !== undefined || near.has(task.id);
    return [...this.#entries.values()].filter(isOpen).map(({ task }) => task);
  }

  /** Adds or updates the task. Returns true if the task was not pending before. */
  put(task: Task): boolean {
    const old = this.#entries.get(task.id);
    if (old?.task.handover !== undefined) this.#successors -= 1;
    if (task.handover !== undefined) this.#successors += 1;
    this.#entries.set(task.id, { task, isTried: old?.isTried ?? false });
    if (old !== undefined) return false;
    this.#untried += 1;
    if (task.pinned === true) this.#addToNode(task);
    return true;
  }

  delete(taskId: string): void {
    const old = this.#entries.get(taskId);
    if (old === undefined) return;
    this.#entries.delete(taskId);
    if (!old.isTried) this.#untried -= 1;
    if (old.task.handover !== undefined) this.#successors -= 1;
    if (this.size === 0) {
      assert(this.#untried === 0, `an empty group counts ${this.#untried} untried tasks`);
      assert(this.#successors === 0, `an empty group counts ${this.#successors} successors`);
    }
    const neighbours = this.#byNode?.get(old.task.nodeId);
    neighbours?.delete(taskId);
    if (neighbours?.size === 0) this.#byNode?.delete(old.task.nodeId);
  }

  noteTried(taskId: string): void {
    const entry = this.#entries.get(taskId);
    if (entry === undefined || entry.isTried) return;
    entry.isTried = true;
    this.#untried -= 1;
  }

  #addToNode({ id, nodeId }: Task): void {
    this.#byNode ??= new Map();
    this.#byNode.getOrInsertComputed(nodeId, () => new Set()).add(id);
  }
}

export class Pending {
  readonly #groups = new Map<string, PendingGroup>();

  /** Adds or updates the task. Returns true if the task was not pending before. */
  put(task: Task): boolean {
    const key = groupKey(task);
    const group = this.#groups.getOrInsertComputed(key, () => new PendingGroup());
    return group.put(task);
  }

  delete(task: Task): void {
    const key = groupKey(task);
    const group = this.#groups.get(key);
    group?.delete(task.id);
    if (group?.size === 0) this.#groups.delete(key);
  }

  /** Iterates over the current groups, skipping any that become empty meanwhile. */
  *groups(): Iterable<PendingGroup> {
    for (const group of [...this.#groups.values()]) if (group.size > 0) yield group;
  }
}
