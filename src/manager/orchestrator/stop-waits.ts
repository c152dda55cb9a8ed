/**
 * Records on a task that it waits for another one to stop: for its place in the slot, its volume or
 * its room. Deadlines and waiting commands go by that record. They could not derive it, because the
 * other task may belong to any service, and may be deleted as soon as it has ended.
 */
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { filtersFor, firstRefusal, groupKey, NodeInfo } from '../../scheduler/index.ts';
import { slotOf, tasksInSlot } from '../../tasks/slot.ts';
import { getStopDeadline } from '../../tasks/stopping.ts';
import { isOnNode, isWanted, mayRunOn, waitOf } from '../../tasks/task.ts';
import { CommitLoop, type Step } from '../store/commit-loop.ts';
import type { Transaction } from '../store/port.ts';
import type { DeadlineOptions } from './options.ts';

/**
 * How long a stop may take before it counts as slow. Most stops are quicker, and so cause no write.
 */
const quickStopMs = 1_000;

interface Change {
  readonly taskId: string;
  /** The task for whose stop the task `taskId` waits. Undefined: the wait is over. */
  readonly awaited: Task | undefined;
}

/** A snapshot of the tasks that are slow to stop. It finds which of them a given task waits for. */
class SlowStops {
  readonly #view: ClusterView;
  readonly #byId: ReadonlyMap<string, Task>;
  readonly #byNode: ReadonlyMap<string, readonly Task[]>;
  /** The nodes as they will be after the stops. */
  readonly #infos = new Map<string, NodeInfo>();
  /** Caches `#findRoomHolder`. Equal tasks share one answer, since thousands may be pending. */
  readonly #roomHolders = new Map<string, Task | undefined>();

  constructor(view: ClusterView, tasks: readonly Task[]) {
    this.#view = view;
    this.#byId = new Map(tasks.map((task) => [task.id, task]));
    this.#byNode = Map.groupBy(tasks, ({ nodeId }) => nodeId);
  }

  /**
   * Finds a stopping task whose end lets `task` go on. A task that could not start anyway waits for
   * none.
   */
  findAwaited(task: Task): Task | undefined {
    const wait = waitOf(task);
    if (wait?.code === 'writer') return this.#byId.get(wait.taskId ?? '');
    if (wait?.code === 'node') return this.#findRoomHolder(task, task.nodeId);
    if (wait?.code === 'volume' && wait.nodeId !== undefined) return this.#findRoomHolder(task, wait.nodeId);
    if (wait?.code !== 'move' && !isPrepared(task)) return undefined;
    return tasksInSlot(this.#view, task.serviceId, slotOf(task)).find(({ id }) => this.#byId.has(id));
  }

  /**
   * Finds a stopping task on a node that will have room for `task` once the stops are over.
   * `onlyNode`: empty if any node will do.
   */
  #findRoomHolder(task: Task, onlyNode: string): Task | undefined {
    const predecessor = task.handover === 'stop-first' ? (task.replaces ?? '') : '';
    const key = `${groupKey(task)}/${onlyNode}/${predecessor}`;
    if (this.#roomHolders.has(key)) return this.#roomHolders.get(key);
    const filters = filtersFor(task);
    const nodeId = (onlyNode === '' ? [...this.#byNode.keys()] : [onlyNode]).find((id) => {
      const info = this.#imagineNode(id);
      return info?.without(predecessor, () => firstRefusal(filters, info) === undefined);
    });
    const stopping = this.#byNode.get(nodeId ?? '') ?? [];
    const holder = stopping.find(({ spec, endpoint }) => spec.Resources?.Reservations ?? endpoint.Ports) ?? stopping[0];
    this.#roomHolders.set(key, holder);
    return holder;
  }

  #imagineNode(id: string): NodeInfo | undefined {
    const node = this.#view.get('node', id);
    if (node === undefined || !this.#byNode.has(id) || this.#infos.has(id)) return this.#infos.get(id);
    const info = new NodeInfo(node);
    for (const task of this.#view.tasksOfNode(id)) if (isOnNode(task) && !this.#byId.has(task.id)) info.put(task);
    this.#infos.set(id, info);
    return info;
  }
}

function isPrepared({ desired, status }: Task): boolean {
  return desired === TaskState.ready && status.state === TaskState.ready;
}

function hasOpenWait({ stopWait }: Task): boolean {
  return stopWait?.taskId !== undefined;
}

function readDeadline(view: ClusterView, task: Task, ledSince: number): number {
  return getStopDeadline(task, view.get('node', task.nodeId), { now: task.meta.updatedAt, ledSince });
}

function isRecorded(view: ClusterView, { stopWait }: Task, awaited: Task | undefined, ledSince: number): boolean {
  if (awaited?.id !== stopWait?.taskId) return false;
  return awaited === undefined || readDeadline(view, awaited, ledSince) === stopWait?.until;
}

function writeWait(tx: Transaction, { taskId, awaited }: Change, ledSince: number): void {
  const task = tx.get('task', taskId);
  if (task === undefined) return;
  const stopWait =
    awaited === undefined
      ? { until: Math.min(tx.now, task.stopWait?.until ?? tx.now) }
      : { taskId: awaited.id, until: readDeadline(tx, awaited, ledSince) };
  tx.update('task', { ...task, stopWait });
}

export class StopWaitsLoop extends CommitLoop {
  readonly #options: DeadlineOptions;
  /** By id: the tasks that were asked to stop, and have not ended. */
  readonly #stopping = new Map<string, Task>();
  /** By id: the tasks that wait for anything, or whose record says so. */
  readonly #waiting = new Map<string, Task>();
  #isLookDue = false;

  constructor(options: DeadlineOptions) {
    super({
      ...options,
      name: 'stop-waits',
      doing: 'noting which tasks wait for a stop',
      record: (events) => this.#record(events),
      markAll: () => this.#markAll(),
      run: () =>
        this.work(this.#steps(), {
          write: (tx, change) => writeWait(tx, change, options.tenure.since),
          again: () => {},
        }),
    });
    this.#options = options;
  }

  /**
   * Notes the changed tasks, and sets a timer for the next run. It never asks for a run at once, so
   * that one run covers the changes of a second.
   */
  #record(events: readonly ChangeEvent[]): boolean {
    let matters = this.#stopping.size > 0;
    for (const { table, before, after } of events) {
      if (table !== 'task') continue;
      this.#stopping.delete(before?.id ?? '');
      this.#waiting.delete(before?.id ?? '');
      if (after !== undefined) this.#note(after);
      matters ||= this.#stopping.size > 0 || (after !== undefined && hasOpenWait(after));
    }
    if (matters && this.#waiting.size > 0 && !this.#isLookDue) {
      this.#isLookDue = true;
      this.wakeAt(this.#options.clock.now() + quickStopMs);
    }
    return false;
  }

  #note(task: Task): void {
    if (!isWanted(task) && isOnNode(task)) this.#stopping.set(task.id, task);
    if (isPrepared(task) || waitOf(task) !== undefined || hasOpenWait(task)) this.#waiting.set(task.id, task);
  }

  #markAll(): readonly undefined[] {
    for (const task of this.#options.store.view.list('task')) this.#note(task);
    return [];
  }

  *#steps(): Generator<Step<Change>, void> {
    const { view } = this.#options.store;
    const now = this.#options.clock.now();
    const ledSince = this.#options.tenure.since;
    const slow: Task[] = [];
    let wakeAt: number | undefined;
    for (const task of this.#waiting.size > 0 ? this.#stopping.values() : []) {
      const deadline = readDeadline(view, task, ledSince);
      if (deadline <= now || !mayRunOn(task, view.get('node', task.nodeId))) continue;
      const isSlow = (task.stopAskedAt ?? 0) + quickStopMs <= now;
      if (isSlow) slow.push(task);
      wakeAt = Math.min(wakeAt ?? deadline, isSlow ? deadline : now + quickStopMs);
    }
    this.#isLookDue = false;
    this.wakeAt(wakeAt);
    const stops = new SlowStops(view, slow);
    for (const task of [...this.#waiting.values()]) {
      const awaited = stops.findAwaited(task);
      yield isRecorded(view, task, awaited, ledSince) ? undefined : [{ taskId: task.id, awaited }];
    }
  }
}
