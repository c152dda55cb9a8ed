/**
 * Slots whose replacement depends on the other slots of their service wait here for their turn.
 * Turns are counted from the store, so a new leader counts the same.
 */

import type { Clock } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { effectiveUpdateConfig } from '../../../model/defaults.ts';
import type { Service, Task } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import type { ClusterView } from '../../../model/view.ts';
import { listOwedPorts, workedSince } from '../../../tasks/ports/awaited-ports.ts';
import { isEnding } from '../../../tasks/serving.ts';
import type { Slot } from '../../../tasks/slot.ts';
import { skipStopWait } from '../../../tasks/stopping.ts';
import { isLiveOn, isWanted } from '../../../tasks/task.ts';
import { Alarms } from '../../store/alarms.ts';
import type { Transaction } from '../../store/port.ts';
import type { Queue } from './action.ts';
import type { SlotItem } from './apply.ts';
import { isStuck, moveDeadline } from './handover.ts';

export class Queues {
  /** The slots that wait, each with its queue, by service id. */
  readonly #waiting = new Map<string, Map<Slot, Queue>>();
  /** Services that may have a free turn. */
  readonly #changed = new Set<string>();
  readonly #clock: Clock;
  readonly #alarms: Alarms;

  constructor(clock: Clock, wake: () => void) {
    this.#clock = clock;
    this.#alarms = new Alarms(clock, (serviceId) => {
      this.#changed.add(serviceId);
      wake();
    });
  }

  /**
   * Records in which queue the slot waits, or with undefined that it waits in none. Call it for
   * every slot that was checked, since any change may free a turn.
   */
  set(serviceId: string, slot: Slot, queue: Queue | undefined): void {
    const slots = this.#waiting.get(serviceId);
    if (queue === undefined) slots?.delete(slot);
    else this.#waiting.set(serviceId, (slots ?? new Map<Slot, Queue>()).set(slot, queue));
    if (this.#waiting.has(serviceId)) this.#changed.add(serviceId);
  }

  /** Yields the slots whose turn it is, service by service. */
  *turns(view: ClusterView): Generator<readonly SlotItem[], void> {
    for (const serviceId of [...this.#changed]) {
      this.#changed.delete(serviceId);
      const service = view.get('service', serviceId);
      const slots = this.#waiting.get(serviceId);
      if (service === undefined || slots === undefined || slots.size === 0) {
        this.#waiting.delete(serviceId);
        this.#alarms.set(serviceId, undefined);
        continue;
      }
      const { free, wakeAt } = turnsOf(service, view, this.#clock.now());
      this.#alarms.set(serviceId, wakeAt);
      const due = [...slots].filter(([, queue]) => free[queue]-- > 0);
      yield due.map(([slot, turn]) => ({ serviceId, slot, intent: 'keep', turn }));
    }
  }

  clear(): void {
    this.#alarms.clear();
  }
}

/**
 * Takes the item's turn away if it is no longer free. The store builds an item again after a
 * conflict, and the write that has won may have given the service another task.
 */
export function confirmTurn(tx: Transaction, item: SlotItem): SlotItem {
  const { turn, ...withoutTurn } = item;
  const service = turn && tx.get('service', item.serviceId);
  if (turn === undefined || service === undefined) return item;
  // Without a limit, skip the count: all slots go at once, and each would count all the others.
  if (turn === 'drain' && effectiveUpdateConfig(service.spec.UpdateConfig).parallelism === 0) return item;
  return turnsOf(service, tx, tx.now).free[turn] > 0 ? item : withoutTurn;
}

function hasArrived(task: Task): boolean {
  return task.status.state === TaskState.running && !isEnding(task) && listOwedPorts(task).length === 0;
}

/**
 * Whether a move's new task still takes up a turn after its old task has gone. Under start-first it
 * does only until it runs: if a port is closed then, the old task refused that port too.
 */
function isAwaitedAlone(task: Task): boolean {
  return (task.handover === 'start-first' ? task.runningSince : workedSince(task)) === undefined;
}

interface Turns {
  readonly free: Record<Queue, number>;
  /** When to count again, even without an event. */
  readonly wakeAt?: number;
}

/**
 * Counts the service's free turns in each queue. A drain moves `parallelism` tasks at a time. The
 * brake lets one task pass if no other task of its service is on a reachable node, or on its way to
 * one.
 */
function turnsOf(service: Service, view: ClusterView, now: number): Turns {
  let isReachable = false;
  let moving = 0;
  let wakeAt: number | undefined;
  for (const task of view.tasksOfService(service.id)) {
    isReachable ||= isLiveOn(task, view.get('node', task.nodeId));
    if (task.moveBegunAt === undefined || !isWanted(task) || hasArrived(task)) continue;
    const old = view.get('task', task.replaces ?? '');
    const deadline = moveDeadline(skipStopWait(task.moveBegunAt, task), service);
    if (old !== undefined && isLiveOn(old, view.get('node', old.nodeId))) moving += 1;
    else if (isAwaitedAlone(task) && !isStuck(task) && deadline > now) {
      moving += 1;
      if (Number.isFinite(deadline)) wakeAt = Math.min(wakeAt ?? deadline, deadline);
    }
  }
  const { parallelism } = effectiveUpdateConfig(service.spec.UpdateConfig);
  const drain = parallelism === 0 ? Number.POSITIVE_INFINITY : parallelism - moving;
  return { free: { drain, brake: isReachable ? 0 : 1 }, ...defined({ wakeAt }) };
}
