/** Every change of the cluster's record of interrupted first starts. */

import { nonEmpty } from '../../lib/defined.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import { type InterruptedStart, interruptedStartsMax } from '../../model/volumes/first-start.ts';
import { hasContainer } from '../../tasks/task.ts';
import { findSource, usesFilesOf } from '../../volumes/interrupted-starts.ts';
import type { Transaction } from '../store/port.ts';

/** Records what a node's report of a task says about a first start. */
export function noteFirstStart(tx: Transaction, before: Task, task: Task): void {
  const reported = task.status.container?.firstStart;
  if (reported === undefined) return;
  const { state, ...firstStart } = reported;
  const isOther = (start: InterruptedStart) => !usesFilesOf(tx, task, start);
  if (state !== 'cut') {
    // The task has found the folder empty, so its owner has begun anew. A task that was shut down
    // may have looked before its predecessor wrote.
    if (hasContainer(task) && task.status.state !== TaskState.shutdown) change(tx, (starts) => starts.filter(isOther));
    return;
  }
  const source = findSource(tx, task, reported);
  if (reported.isCertain !== true || source === undefined) return;
  // An interruption is recorded only once, or the next report would undo its acceptance.
  if (before.status.container?.firstStart?.state === 'cut') return;
  if (reported.isRepeated === true && tx.cluster()?.interruptedStarts?.every(isOther) === false) return;
  const { serviceName, slot, nodeId, meta } = task;
  const start = { serviceName, slot, nodeId, source, firstStart, begunAt: meta.createdAt, cutAt: tx.now };
  change(tx, (starts) => [...starts.filter(isOther), start].slice(-interruptedStartsMax));
}

export function acceptInterruptedStarts(tx: Transaction, accepted: readonly InterruptedStart[]): void {
  change(tx, (starts) => starts.map((start) => (accepted.includes(start) ? { ...start, isAccepted: true } : start)));
}

/** Drops the records of the volume's copies on these nodes, which were deleted or replaced. */
export function forgetStartsOnVolume(tx: Transaction, volume: string, nodeIds: readonly (string | undefined)[]): void {
  change(tx, (starts) => starts.filter((start) => !isOnVolume(start, volume) || !nodeIds.includes(start.nodeId)));
}

/** Lets the records follow a volume that has moved to another node. */
export function moveInterruptedStarts(tx: Transaction, volume: string, from: string, to: string): void {
  const isMoved = (start: InterruptedStart) => isOnVolume(start, volume) && start.nodeId === from;
  const move = (start: InterruptedStart): InterruptedStart => {
    const formerNodeIds = [...(start.formerNodeIds ?? []), from].filter((id) => id !== to);
    return { ...start, nodeId: to, formerNodeIds };
  };
  change(tx, (starts) => starts.map((start) => (isMoved(start) ? move(start) : start)));
}

function isOnVolume({ source }: InterruptedStart, volume: string): boolean {
  return source === volume || source.startsWith(`${volume}/`);
}

function change(tx: Transaction, edit: (starts: readonly InterruptedStart[]) => readonly InterruptedStart[]): void {
  const cluster = tx.cluster();
  if (cluster === undefined) return;
  const { interruptedStarts: before = [], ...rest } = cluster;
  const interruptedStarts = edit(before);
  if (!sameSpec(before, interruptedStarts)) tx.update('cluster', { ...rest, ...nonEmpty({ interruptedStarts }) });
}
