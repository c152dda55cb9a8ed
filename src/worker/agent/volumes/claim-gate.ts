/**
 * Delays a task until the managers confirm its claims, and departing writers have stopped (rules 3
 * to 5 of `model/volumes/claim.ts`). It rejects a task whose folder is missing, and writes the
 * claim's stamp before the start. Only the managers choose between copies and know of holds.
 * `worker/storage/volumes.ts` refuses a marked copy, and never lets a stamp go back.
 */

import { ClusterError } from '../../../lib/errors.ts';
import { Signal } from '../../../lib/signal.ts';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import type { TaskClaim } from '../../../model/volumes/claim.ts';
import { listKeptNames } from '../../../model/volumes/kept.ts';
import { writesTo } from '../../../tasks/mounts.ts';
import type { NodeVolumes } from '../../executor/port.ts';
import { VolumeReports } from './reports.ts';

export interface ClaimGateOptions {
  readonly volumes: Pick<NodeVolumes, 'has'> | undefined;
  readonly reports: Pick<VolumeReports, 'stamp' | 'again'> | undefined;
  /**
   * Lists the tasks that have to stop and may still run, including those that restored managers do
   * not know.
   */
  readonly departing: () => readonly AssignedTask[];
}

export class ClaimGate {
  readonly #options: ClaimGateOptions;
  /** The claims of each task, as the managers sent them last. */
  readonly #claims = new Map<string, readonly TaskClaim[]>();
  readonly #changed = new Signal();
  #isClosed = false;

  constructor(options: ClaimGateOptions) {
    this.#options = options;
  }

  set(taskId: string, claims: readonly TaskClaim[] | undefined): void {
    if (claims === undefined) this.#claims.delete(taskId);
    else this.#claims.set(taskId, claims);
    this.#changed.notify();
  }

  /**
   * Lets no task with a claim start during the removal of containers that the node has no record
   * of, since those may write to any volume.
   */
  async closeDuring(removal: Promise<void>): Promise<void> {
    this.#isClosed = true;
    await removal.finally(() => {
      this.#isClosed = false;
      this.#changed.notify();
    });
  }

  taskEnded(): void {
    this.#changed.notify();
  }

  /**
   * Resolves when the task may take the step. Errors: `failed_precondition` if a folder is missing.
   */
  async pass(
    taskId: string,
    step: 'prepare' | 'start',
    signal: AbortSignal,
    explain: (why: string) => void,
  ): Promise<void> {
    const { volumes, reports } = this.#options;
    const claims = () => this.#claims.get(taskId) ?? [];
    if (claims().length === 0 && this.#findHeir(taskId) === undefined) return;
    let shown = '';
    await this.#changed.until(() => {
      const why = this.#findObstacle(taskId, claims(), step);
      if ((why ?? '') !== shown) explain((shown = why ?? ''));
      return why === undefined;
    }, signal);
    for (const { volume, mustExist } of claims()) {
      if (mustExist === true && (await volumes?.has(volume)) === false) {
        reports?.again();
        throw new ClusterError(
          'failed_precondition',
          `the folder of volume "${volume}" is missing on this node, and is not made anew: mount its disk, or put the files back`,
        );
      }
      if (step === 'start') await reports?.stamp(volume);
    }
    signal.throwIfAborted();
  }

  /** Says why the task may not take the step yet. Empty: the wait is too short to explain. */
  #findObstacle(taskId: string, claims: readonly TaskClaim[], step: 'prepare' | 'start'): string | undefined {
    const doubted = claims.find(({ holds }) => holds === 'prepare');
    if (doubted !== undefined)
      return `waiting for the managers to confirm that volume "${doubted.volume}" is on this node`;
    if (step === 'prepare') return undefined;
    if (this.#isClosed || claims.some(({ holds }) => holds === 'start')) return '';
    const writer =
      this.#options.departing().find((other) => claims.some(({ volume }) => writesTo(other, volume))) ??
      this.#findHeir(taskId);
    return writer && `waiting for task ${writer.id}, which has its volume, to stop`;
  }

  /**
   * Finds a departing task that has inherited one of this task's anonymous volumes. A restored
   * cluster may run the first task again, from before that volume had a claim.
   */
  #findHeir(taskId: string): AssignedTask | undefined {
    return this.#options
      .departing()
      .find(({ spec }) => listKeptNames(spec).some((name) => name.startsWith(`${taskId}-`)));
  }
}
