/**
 * Deletes tasks that are no longer needed: those marked for removal once they have stopped, and the
 * oldest of a slot's history. The newest task of a slot always stays: it remembers what the restart
 * policy decided. A task that had addresses stays until they may be used again, because a new
 * leader learns of them from the task.
 */

import { DueQueue } from '../../lib/due.ts';
import { effectiveRestartPolicy } from '../../model/defaults.ts';
import { addressRestMs } from '../../model/network.ts';
import type { Service, Task } from '../../model/objects.ts';
import { isTerminal, TaskState } from '../../model/task-state.ts';
import { isUpdating } from '../../model/update.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { parseSlotKey, slotKey, slotOf, tasksInSlot } from '../../tasks/slot.ts';
import { endedByItself, isHistory, isKept, isOnNode } from '../../tasks/task.ts';
import type { Step } from '../store/commit-loop.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { LeaderLoop } from '../store/port.ts';
import type { OrchestratorOptions } from './options.ts';
import { crashesMax } from './update/assess.ts';

const historyDefault = 5;

/**
 * Which tasks of a slot to delete; `tasks` are all of it, oldest first. A negative limit keeps all
 * history.
 */
export function decideReap(tasks: readonly Task[], service: Service | undefined, limit: number): readonly Task[] {
  const unwanted = tasks.filter((task) => !isOnNode(task) && (service === undefined || !isKept(task)));
  if (service === undefined) return unwanted;
  const history = tasks.filter(isKept);
  const { maxAttempts } = effectiveRestartPolicy(service.spec.TaskTemplate.RestartPolicy);
  const max = maxAttempts > 0 ? maxAttempts + 1 : limit;
  if (max < 0) return unwanted;
  const excess = Math.max(0, history.length - max);
  const evidence = evidenceOf(history, service);
  const old = history.slice(0, -1).filter((task) => isHistory(task) && !evidence.has(task));
  return [...unwanted, ...old.slice(0, excess)];
}

/**
 * Kept however short the history is: that a job's slot is done, and by which tasks the update under
 * way judges the slot.
 */
function evidenceOf(history: readonly Task[], service: Service): ReadonlySet<Task> {
  const { jobStatus, specVersion } = service;
  if (jobStatus !== undefined) {
    const done = (task: Task) => task.status.state === TaskState.complete && task.jobIteration === jobStatus.iteration;
    return new Set(history.filter(done));
  }
  if (!isUpdating(service)) return new Set();
  const isMade = (task: Task) => task.specVersion === specVersion && task.updateBegunAt !== undefined;
  return new Set(history.filter((task) => isMade(task) && endedByItself(task)).slice(-crashesMax));
}

/** When the task may be deleted, as far as its addresses go. */
export function addressesRestUntil({ attachments = [], status, meta }: Task): number {
  return attachments.length > 0 && isTerminal(status.state) ? meta.updatedAt + addressRestMs : 0;
}

export class ReaperLoop implements LeaderLoop {
  readonly name = 'reaper';
  readonly #options: OrchestratorOptions;
  readonly #loop: CommitLoop;
  /** To look at, by `slotKey`. */
  readonly #slots = new Set<string>();
  /** Slots with tasks that are deleted later. */
  readonly #resting = new DueQueue<string>();

  constructor(options: OrchestratorOptions) {
    this.#options = options;
    this.#loop = new CommitLoop({
      ...options,
      doing: 'deleting old tasks',
      record: (events) => this.#record(events),
      markAll: () => this.#markAll(),
      run: () =>
        this.#loop.work(this.#steps(), {
          write: (tx, key) => {
            for (const task of reapable(tx, key)) if (addressesRestUntil(task) <= tx.now) tx.remove('task', task.id);
          },
          again: (key) => this.#slots.add(key),
        }),
    });
  }

  start(): void {
    this.#loop.start();
  }

  stop(): Promise<void> {
    return this.#loop.stop();
  }

  #record(events: readonly ChangeEvent[]): boolean {
    for (const event of events) {
      if (event.table === 'task' && event.after !== undefined) this.#mark(event.after);
      else if (event.table === 'service' && event.before !== undefined && isOver(event.before, event.after))
        for (const task of this.#options.store.view.tasksOfService(event.before.id)) this.#mark(task);
      else if (event.table === 'cluster' && limitOf(event.before) !== limitOf(event.after)) this.#loop.renew();
    }
    return this.#slots.size > 0;
  }

  *#markAll(): Generator<undefined, void> {
    for (const task of [...this.#options.store.view.list('task')]) {
      this.#mark(task);
      yield;
    }
  }

  #mark(task: Task): void {
    this.#slots.add(slotKey(task.serviceId, slotOf(task)));
  }

  *#steps(): Generator<Step<string>, void> {
    for (const key of this.#resting.take(this.#options.clock.now())) this.#slots.add(key);
    for (const key of this.#slots) {
      this.#slots.delete(key);
      yield this.#isReapable(key) ? [key] : undefined;
    }
    this.#loop.wakeAt(this.#resting.next);
  }

  /** Something can be deleted now. The slot is looked at again when the rest can. */
  #isReapable(key: string): boolean {
    const { store, clock } = this.#options;
    const now = clock.now();
    const due = reapable(store.view, key).map(addressesRestUntil);
    const later = due.filter((at) => at > now);
    if (later.length > 0) this.#resting.add(Math.min(...later), key);
    return later.length < due.length;
  }
}

/** Deleted, or its update has ended: what was kept for that may go. */
function isOver(before: Service, after: Service | undefined): boolean {
  return after === undefined || (isUpdating(before) && !isUpdating(after));
}

function reapable(view: ClusterView, key: string): readonly Task[] {
  const { serviceId, slot } = parseSlotKey(key);
  return decideReap(
    tasksInSlot(view, serviceId, slot),
    view.get('service', serviceId),
    limitOf(view.cluster()) ?? historyDefault,
  );
}

function limitOf(cluster: ReturnType<ClusterView['cluster']>): number | undefined {
  return cluster?.spec.Orchestration.TaskHistoryRetentionLimit;
}
