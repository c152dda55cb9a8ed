/**
 * A replicated job: `MaxConcurrent` tasks at a time until `TotalCompletions` slots have completed.
 * Slots count from 0. The restart policy tries a failed slot again; a slot that used up its
 * attempts stays incomplete, and the others continue.
 *
 * `JobProgress` caches each slot's state, so a task event re-evaluates only its own slot. Pure.
 */
import { assert } from '../../../lib/assert.ts';
import type { Task } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import { slotOutcome } from '../../../tasks/outcome.ts';
import { isInSlot } from '../../../tasks/task.ts';
import type { Intent } from './slot.ts';

export interface JobSlot {
  /**
   * `free`: no task of this iteration. `active`: counts towards `MaxConcurrent`. `over`: completed,
   * or out of restart attempts.
   */
  readonly state: 'free' | 'active' | 'over';
  /** The slot's intent, regardless of other slots. Undefined: nothing to reconcile. */
  readonly intent: Intent | undefined;
}

/**
 * Says whether a job's slot is free, active or over in this run, and with which intent to reconcile
 * it. `tasks`: all tasks of the slot, oldest first.
 */
export function jobSlotOf(tasks: readonly Task[], iteration: number | undefined): JobSlot {
  const inSlot = tasks.filter(isInSlot);
  const current = inSlot.filter((task) => task.jobIteration === iteration);
  // Tasks of an earlier execution have to be removed, which a decision with any intent does.
  const hasOutdated = current.length < inSlot.length;
  if (current.length === 0) return { state: 'free', intent: hasOutdated ? 'pause' : undefined };
  const isDone = current.some((task) => task.status.state === TaskState.complete);
  const isSettled = isDone && current.length === 1 && !hasOutdated;
  return {
    state: isDone || slotOutcome(current) !== 'open' ? 'over' : 'active',
    intent: isSettled ? undefined : 'keep',
  };
}

export class JobProgress {
  /** Whether all slots are loaded. Until then `active` may be too low. */
  isComplete = false;
  /** Slots that are not free. */
  readonly #taken = new Map<number, 'active' | 'over'>();
  #active = 0;
  /** This slot and all after it are free. */
  #end = 0;
  /** Free slots below `#end`. */
  readonly #gaps = new Set<number>();

  /** The number of slots that count towards `MaxConcurrent`. */
  get active(): number {
    return this.#active;
  }

  put(slot: number, state: JobSlot['state']): void {
    if (this.#taken.get(slot) === 'active') this.#active -= 1;
    if (state === 'active') this.#active += 1;
    assert(this.#active >= 0, `a job has ${this.#active} active slots`);
    if (state === 'free') return this.#free(slot);
    this.#taken.set(slot, state);
    this.#gaps.delete(slot);
    for (; this.#end <= slot; this.#end++) if (this.#end !== slot) this.#gaps.add(this.#end);
  }

  /** Lists the lowest free slots below `total`, and at most `count` of them. */
  firstFree(count: number, total: number): readonly number[] {
    if (count <= 0) return [];
    const gaps = [...this.#gaps].filter((slot) => slot < total).sort((one, other) => one - other);
    const found = gaps.slice(0, count);
    for (let slot = this.#end; slot < total && found.length < count; slot++) found.push(slot);
    return found;
  }

  #free(slot: number): void {
    if (this.#taken.delete(slot)) this.#gaps.add(slot);
  }
}
