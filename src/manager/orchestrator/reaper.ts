/**
 * Deletes tasks that are no longer needed: those marked for removal once they have stopped, and the
 * oldest of a slot's history. The newest task of a slot always stays: it remembers what the restart
 * policy decided. A task that had addresses stays until they may be used again, because a new
 * leader learns of them from the task.
 */

import { DueQueue } from '../../lib/due.ts';
import { effectiveRestartPolicy } from '../../model/defaults.ts';
import { isExclusive, leaseWaitMs } from '../../model/lease.ts';
import { quarantineMs } from '../../model/networks/network.ts';
import type { Service, Task } from '../../model/objects.ts';
import { isPaused, isUpdating } from '../../model/releases/update.ts';
import { isTerminal, TaskState } from '../../model/task-state.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { hasDependencies } from '../../releases/dependencies.ts';
import { hasRun } from '../../releases/migration.ts';
import { hasCrashed } from '../../tasks/renewal.ts';
import { isJob, parseSlotKey, slotKey, slotOf, tasksInSlot } from '../../tasks/slot.ts';
import { isHistory, isInSlot, isOnNode, isWanted } from '../../tasks/task.ts';
import type { Step } from '../store/commit-loop.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import { type Transaction } from '../store/port.ts';
import { keepEvidence } from '../writes/revisions.ts';
import type { OrchestratorOptions } from './options.ts';
import { findLastRelease, supersedes } from './reconcile/fallback.ts';
import { crashesMax } from './update/assess.ts';

const historyDefault = 5;

/**
 * Chooses the tasks to delete from a slot. `tasks`: all tasks of one slot, oldest first. A negative
 * limit keeps all history.
 */
export function decideReap(tasks: readonly Task[], service: Service | undefined, limit: number): readonly Task[] {
  const unwanted = tasks.filter((task) => !isOnNode(task) && (service === undefined || !isInSlot(task)));
  // Of a deleted service, keep the wanted tasks that have addresses. The quarantine of those
  // addresses counts from the task's end, which the reconciler has yet to write.
  if (service === undefined) return unwanted.filter((task) => !isWanted(task) || !task.attachments?.length);
  // The earlier runs of a scheduled job do not count as history: the reconciler removes them.
  const isEarlierRun = ({ jobIteration }: Task) =>
    service.jobStatus?.schedule !== undefined && jobIteration !== service.jobStatus.iteration;
  const history = tasks.filter((task) => isInSlot(task) && !isEarlierRun(task));
  const { maxAttempts } = effectiveRestartPolicy(service.spec.TaskTemplate.RestartPolicy);
  const max = maxAttempts > 0 ? maxAttempts + 1 : limit;
  if (max < 0) return unwanted;
  const excess = Math.max(0, history.length - max);
  const evidence = evidenceOf(history, service);
  // Keep the last task that ran. It shows that its code need not wait for a migration or another
  // dependency.
  const ran = history.findLast(
    (task) => hasRun(task) && [service.spec.Labels, task.serviceLabels].some(hasDependencies),
  );
  // Keep the last task of the earlier release, since the slot may have to go on with its spec.
  const fallback = isUpdating(service) || isPaused(service) ? findLastRelease(history, service) : undefined;
  const isNeeded = (task: Task) => task === ran || task === fallback || evidence.has(task);
  const old = history.slice(0, -1).filter((task) => isHistory(task) && !isNeeded(task));
  return [...unwanted, ...old.slice(0, excess)];
}

/**
 * Tasks exempt from the history limit: a job's completed tasks, and the failed tasks by which a
 * running update detects a crash loop.
 */
function evidenceOf(history: readonly Task[], service: Service): ReadonlySet<Task> {
  const { jobStatus, specVersion } = service;
  if (jobStatus !== undefined) {
    const done = (task: Task) => task.status.state === TaskState.complete && task.jobIteration === jobStatus.iteration;
    return new Set(history.filter(done));
  }
  if (!isUpdating(service)) return new Set();
  const belongsToUpdate = (task: Task) => task.specVersion === specVersion && task.updateBegunAt !== undefined;
  return new Set(history.filter((task) => belongsToUpdate(task) && hasCrashed(task, service)).slice(-crashesMax));
}

/**
 * Returns until when the task must be kept: the quarantine of its addresses, and any lease, have to
 * expire first.
 */
export function quarantinedUntil({ attachments = [], status, meta, spec, serviceLabels }: Task): number {
  const mayHoldLease = status.state === TaskState.orphaned && isExclusive(serviceLabels);
  return Math.max(
    attachments.length > 0 && isTerminal(status.state) ? meta.updatedAt + quarantineMs : 0,
    mayHoldLease ? meta.updatedAt + leaseWaitMs(spec) : 0,
  );
}

export class ReaperLoop extends CommitLoop {
  readonly #options: OrchestratorOptions;
  /** Slots to check, by `slotKey`. */
  readonly #slots = new Set<string>();
  /** Slots to check again when an address quarantine expires. */
  readonly #quarantined = new DueQueue<string>();

  constructor(options: OrchestratorOptions) {
    super({
      ...options,
      name: 'reaper',
      doing: 'deleting old tasks',
      record: (events) => this.#record(events),
      markAll: () => this.#markAll(),
      run: () =>
        this.work(this.#steps(), {
          write: (tx, key) => {
            for (const task of reapable(tx, key)) if (quarantinedUntil(task) <= tx.now) reap(tx, task);
          },
          again: (key) => this.#slots.add(key),
        }),
    });
    this.#options = options;
  }

  #record(events: readonly ChangeEvent[]): boolean {
    for (const event of events) {
      if (event.table === 'task' && event.after !== undefined) this.#mark(event.after);
      else if (event.table === 'service' && event.before !== undefined && isOver(event.before, event.after))
        for (const task of this.#options.store.view.tasksOfService(event.before.id)) this.#mark(task);
      else if (event.table === 'cluster' && limitOf(event.before) !== limitOf(event.after)) this.renew();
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
    for (const key of this.#quarantined.take(this.#options.clock.now())) this.#slots.add(key);
    for (const key of this.#slots) {
      this.#slots.delete(key);
      yield this.#isReapable(key) ? [key] : undefined;
    }
    this.wakeAt(this.#quarantined.next);
  }

  /** Whether the slot has a task to delete now. Schedules another check for quarantined tasks. */
  #isReapable(key: string): boolean {
    const { store, clock } = this.#options;
    const now = clock.now();
    const due = reapable(store.view, key).map(quarantinedUntil);
    const later = due.filter((at) => at > now);
    if (later.length > 0) this.#quarantined.add(Math.min(...later), key);
    return later.length < due.length;
  }
}

/** Whether the service was deleted or its update ended. Both make more tasks deletable. */
function isOver(before: Service, after: Service | undefined): boolean {
  return after === undefined || (isUpdating(before) && !isUpdating(after));
}

/** Deletes the task, but not the fact that its code may have run, or has served. */
function reap(tx: Transaction, task: Task): void {
  tx.remove('task', task.id);
  const service = tx.get('service', task.serviceId);
  if (service === undefined || isJob(service)) return;
  keepEvidence(tx, service, task);
  const hasMounts = (task.spec.ContainerSpec.Mounts ?? []).length > 0;
  for (const old of hasMounts ? [...tx.tasksOfService(service.id)] : tasksInSlot(tx, service.id, slotOf(task))) {
    if (old.runningSince !== undefined && old.isSuperseded !== true && isInSlot(old) && supersedes(task, old))
      tx.update('task', { ...old, isSuperseded: true });
  }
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
