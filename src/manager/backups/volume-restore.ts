/**
 * Replaces the files of one volume by those of a backup, under a lock
 * (`model/volumes/volume-lock.ts`).
 *
 * 1. One transaction stores the lock, and asks the volume's tasks to leave. Their successors wait
 *    in the scheduler.
 * 2. Once the tasks have stopped, the node unpacks the archive beside the volume. It swaps the
 *    files in only if the archive is whole, and keeps its earlier ones as an old copy, under
 *    another name. Files on another node keep their name, and only lose the claim in step 3.
 * 3. One transaction gives the restored files the claim, with a new generation, and ends the lock.
 *    The successors then start on them.
 *
 * If a step fails, the lock is abandoned and the claim stays as it was. If the leader is lost, the
 * next one abandons the lock (`loop.ts`), and nobody resumes the restore.
 * `manager/volumes/locks.ts` ends an abandoned lock once the node has taken or dropped the files,
 * is down, or stays silent. The successors then start on the claimed copy, which has the restored
 * files only if the swap has happened there. If no node has a claim, rule 8 of
 * `model/volumes/claim.ts` keeps them waiting for a restore. Where it does not apply, they adopt a
 * copy, maybe the restored one, or start empty.
 *
 * A user cannot cancel a restore: Ctrl-C only ends the command's wait. The node deletes an archive
 * that it has unpacked in part (`worker/storage/drafts.ts`), and undoes half a swap (`swaps.ts`),
 * after a crash at its next start. A finished swap is never undone.
 */

import { sleep } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, isKind, refused, toClusterError } from '../../lib/errors.ts';
import { stopGraceMs } from '../../model/defaults.ts';
import type { Node, Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import type { VolumeLock } from '../../model/volumes/volume-lock.ts';
import { findRestartRefusal } from '../../scheduler/index.ts';
import { acceptsLeave } from '../../tasks/leave.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { isWanted } from '../../tasks/task.ts';
import { findPresentCopy, findUsableCopy } from '../../volumes/backups/backups.ts';
import { warnOfUnmountedVolume } from '../../volumes/checks/kept-changes.ts';
import { warnOfCutOffTasks } from '../../volumes/given-up.ts';
import { findReported } from '../../volumes/moves.ts';
import { listBlockingOperations, refuseDuring } from '../../volumes/operations.ts';
import type { Transaction } from '../store/port.ts';
import { adoptRestored } from '../writes/backups.ts';
import { restoreKeptVolume } from '../writes/kept-volumes.ts';
import { askToLeave } from '../writes/leave.ts';
import { beginLock, endLock } from '../writes/volume-locks.ts';
import type { SavedVolume } from './catalogue.ts';
import { type BackupContext, waitUntil } from './context.ts';
import { abandonLock, sendBackup, waitUntilListed } from './import.ts';
import { collectLabels, isStartedJob, listTasksInTheWay } from './restore-plan.ts';
import { describeWayBack } from './way-back.ts';

const stopLimitMs = 15 * 60_000;
/**
 * How a restore retries while the node is busy. A cancelled backup keeps the volume in use while
 * the node deletes its local copy.
 */
const busy = { tries: 20, afterMs: 3_000 };

export class VolumeRestore {
  readonly #context: BackupContext;
  readonly #saved: SavedVolume;
  readonly #node: Node;
  readonly #isForced: boolean;
  readonly #lock: VolumeLock;
  /**
   * The state of the node's files. `unknown`: the node has the whole archive, and has not said what
   * became of it.
   */
  #files: 'unchanged' | 'unknown' | 'restored' = 'unchanged';
  #hadFiles = false;
  #oldCopy: string | undefined;

  constructor(context: BackupContext, saved: SavedVolume, node: Node, isForced: boolean) {
    this.#context = context;
    this.#saved = saved;
    this.#node = node;
    this.#isForced = isForced;
    const { volume } = saved;
    const from = findUsableCopy(context.store.view, saved)?.node.id;
    const id = `${context.progress.id} ${volume} ${saved.lineage}`;
    this.#lock = { id, by: 'restore', volume, to: node.id, ...defined({ from }) };
  }

  /** Restores the volume. Errors: the message of each says what state the files are in. */
  async run(): Promise<void> {
    const { store, progress } = this.#context;
    const { volume } = this.#saved;
    const home = findUsableCopy(store.view, this.#saved)?.node;
    const stopped = listTasksInTheWay(store.view, this.#lock);
    try {
      await this.#waitForJobs();
      await store.transact((tx) => this.#begin(tx));
      await this.#sendWhenFree();
      await waitUntilListed(this.#context, this.#node.id, volume);
      for (const warning of await store.transact((tx) => this.#adopt(tx))) progress.warn(warning);
    } catch (cause) {
      await abandonLock(this.#context, this.#lock.id);
      const { kind, message } = toClusterError(cause);
      throw new ClusterError(kind, `${message}; ${this.#describeFiles()}`, { cause });
    }
    const replacement = {
      volume,
      target: this.#node,
      home,
      oldCopy: this.#oldCopy,
      stopped,
    };
    progress.lines.push(
      `restored ${volume} on node ${hostnameOf(this.#node)}`,
      ...describeWayBack(store.view, replacement),
    );
  }

  /**
   * Waits for the jobs on the volume to end, because a job that was stopped would run a second
   * time. The volume's other tasks go on meanwhile, because a job may need them.
   */
  async #waitForJobs(): Promise<void> {
    const { store, progress } = this.#context;
    const find = () =>
      listTasksInTheWay(store.view, this.#lock).find((task) => isStartedJob(store.view, task))?.serviceName;
    const advice = (name: string) => `the job ${name} to end, or for "tscluster service stop ${name}"`;
    const first = find();
    if (first === undefined) return;
    progress.begin(`waiting for ${advice(first)}`);
    if (!(await waitUntil(this.#context, stopLimitMs, () => find() === undefined)))
      throw refused(`it has waited ${stopLimitMs / 60_000} minutes for ${advice(find() ?? first)}`);
  }

  /** Stores the lock and asks the tasks to leave, unless one of them could not start again. */
  #begin(tx: Transaction): void {
    beginLock(tx, this.#lock);
    this.#refuseReturned(tx);
    const tasks = listTasksToStop(tx, this.#lock);
    const refusal = findRestartRefusal(tx, tasks, this.#saved.volume, this.#node.id);
    if (refusal !== undefined) throw refused(refusal);
    for (const task of tasks) askToLeave(tx, task, { reason: 'volume' });
  }

  /**
   * Fails an unforced restore if the lost host or disk has returned, since it has later files than
   * the backup.
   */
  #refuseReturned(view: ClusterView, advice = ''): void {
    const usable = this.#isForced ? undefined : findUsableCopy(view, this.#saved);
    if (usable === undefined) return;
    throw refused(
      `node ${hostnameOf(usable.node)} has the volume by now, and its files stay in use: replace them with "tscluster volume restore --force ${usable.volume}"${advice}`,
    );
  }

  /** Sends the archive once no task uses the volume, and again while the node is busy with it. */
  async #sendWhenFree(): Promise<void> {
    const { store, clock, signal, confirmLead } = this.#context;
    for (let tries = 1; ; tries++) {
      await this.#stopTasks();
      await confirmLead();
      this.#refuseReturned(store.view);
      try {
        return await this.#send();
      } catch (error) {
        // Errors of these kinds come from the node, which has then dropped the archive.
        if (['conflict', 'failed_precondition', 'invalid'].includes(toClusterError(error).kind))
          this.#files = 'unchanged';
        if (!isKind(error, 'conflict') || tries === busy.tries) throw error;
      }
      await sleep(clock, busy.afterMs, signal);
    }
  }

  /**
   * Waits for the volume's tasks to stop, and asks them again to leave, because a task may have got
   * its node at the moment when the lock began.
   */
  async #stopTasks(): Promise<void> {
    const { store, progress } = this.#context;
    const lock = this.#lock;
    const ask = (tx: Transaction) => {
      for (const task of listTasksToStop(tx, lock)) askToLeave(tx, task, { reason: 'volume' });
    };
    const haveStopped = async () => {
      if (listTasksToStop(store.view, lock).length > 0) await store.transact(ask);
      return listTasksInTheWay(store.view, lock).length === 0;
    };
    progress.begin(`waiting for the tasks of ${lock.volume} to stop`);
    const graceMs = Math.max(0, ...listTasksInTheWay(store.view, lock).map(({ spec }) => stopGraceMs(spec)));
    if (!(await waitUntil(this.#context, stopLimitMs + graceMs, haveStopped)))
      throw refused('its tasks have not stopped');
  }

  async #send(): Promise<void> {
    const { view } = this.#context.store;
    this.#hadFiles = this.#isListed(view);
    this.#oldCopy = await sendBackup(this.#context, this.#saved, {
      nodeId: this.#node.id,
      labels: collectLabels(view, this.#saved),
      // Without force, the node refuses to replace files that have returned since its last report.
      replaces: this.#isForced || this.#hadFiles,
      onSent: () => (this.#files = 'unknown'),
    });
    this.#files = 'restored';
  }

  /** Whether the target has reported a copy of the volume. */
  #isListed(view: ClusterView): boolean {
    return findReported(view.get('node', this.#node.id), this.#saved.volume) !== undefined;
  }

  /** Gives the restored files the claim, and ends the lock. Returns warnings. */
  #adopt(tx: Transaction): readonly string[] {
    const { volume } = this.#saved;
    const target = tx.get('node', this.#node.id);
    if (target === undefined) throw refused('the node was removed meanwhile');
    // A move that had given way goes on when its node returns, with later files.
    refuseDuring(listBlockingOperations(tx, volume, this.#lock.id));
    const left = `, or delete the restored copy with "tscluster volume rm --node ${hostnameOf(target)} ${volume}"`;
    if (findUsableCopy(tx, this.#saved)?.node.id !== target.id) this.#refuseReturned(tx, left);
    const givenUp = findPresentCopy(tx, this.#saved);
    adoptRestored(tx, this.#saved, target);
    endLock(tx, this.#lock.id);
    const { kept } = this.#saved;
    if (kept !== undefined) restoreKeptVolume(tx, volume, kept);
    return [
      ...(givenUp === undefined ? [] : warnOfCutOffTasks(tx, [givenUp])),
      ...(kept === undefined ? [] : warnOfUnmountedVolume(tx, volume, kept)),
    ];
  }

  #describeFiles(): string {
    const host = hostnameOf(this.#node);
    const old = this.#hadFiles ? ', with the earlier ones as an old copy' : '';
    return {
      unchanged: 'no files were changed',
      unknown: `node ${host} has either dropped the backup, or has all restored files${old}: see "tscluster volume ls"`,
      restored: `node ${host} has the restored files${old}`,
    }[this.#files];
  }
}

function listTasksToStop(view: ClusterView, lock: VolumeLock): readonly Task[] {
  return listTasksInTheWay(view, lock).filter(
    (task) => isWanted(task) && acceptsLeave(task, 'volume') && !isStartedJob(view, task),
  );
}
