/**
 * The state of the cluster and its parts in a few words. Only a problem makes a state bad. Pure.
 */

import { asSentence, capitalize, plural } from '../lib/text.ts';
import type { Problem } from '../model/problem.ts';
import { isFault, mergeByCause, undrainedCode, worstFirst } from '../model/problem.ts';
import { followsFailure, hasEnded, hasFailed, isReplaced, isStopping, sortedByName } from './select.ts';
import type { ClusterState, NodeRow, ServiceRow, TaskRow } from './state.ts';

/** `busy` passes by itself. `idle` is neither good nor bad. */
export type Level = 'ok' | 'idle' | 'busy' | 'warning' | 'critical';

export interface Status {
  readonly level: Level;
  readonly text: string;
}

/** The rank of each level. The worst level has the highest rank. */
export const severity: Readonly<Record<Level, number>> = { idle: 0, ok: 1, busy: 2, warning: 3, critical: 4 };

export function isTrouble({ level }: Pick<Status, 'level'>): boolean {
  return severity[level] >= severity.warning;
}

/**
 * Sorts the rows with trouble first. The other rows keep their order, so that they do not jump with
 * every update.
 */
export function troubleFirst<T>(rows: readonly T[], statusOf: (row: T) => Pick<Status, 'level'>): T[] {
  const rank = (row: T) => Math.max(severity.busy, severity[statusOf(row).level]);
  return rows.toSorted((a, b) => rank(b) - rank(a));
}

/** Turns a problem into a status: the code `update-paused` becomes `Update paused`. */
export function problemStatus({ level, code }: Problem): Status {
  return { level: level === 'advice' ? 'idle' : level, text: capitalize(code.replaceAll('-', ' ')) };
}

export function serviceStatus(service: ServiceRow): Status {
  const { mode, running, desired, done, update, updated, stopped, schedule, problems } = service;
  const worst = problems.find(isFault);
  if (stopped) return { level: 'idle', text: 'Stopped' };
  if (worst?.level === 'critical')
    return { level: 'critical', text: mode === 'job' || service.isMigration ? 'Failed' : 'Down' };
  if (worst !== undefined) return problemStatus(worst);
  if (service.next?.hasFailed === false) return { level: 'busy', text: 'Waiting' };
  if (service.isCancelled) return { level: 'idle', text: 'Cancelled' };
  if (schedule !== undefined && schedule.Runs[0]?.Outcome !== 'running') return { level: 'idle', text: 'Scheduled' };
  if (schedule === undefined && running === 0 && done > 0 && done >= desired)
    return { level: 'idle', text: 'Complete' };
  if (mode === 'job') return { level: 'busy', text: running > 0 ? 'Running' : 'Starting' };
  if (desired === 0) return { level: 'idle', text: 'No tasks' };
  if (update?.state === 'updating')
    return { level: 'busy', text: updated === undefined ? 'Updating' : `Updating ${updated}/${desired}` };
  if (update?.state === 'rollback_started') return { level: 'busy', text: 'Rolling back' };
  if (done < desired && problems.some(({ code }) => code === 'keeps-ending'))
    return { level: 'idle', text: 'Keeps ending' };
  if (done < desired) return { level: 'busy', text: 'Starting' };
  return { level: 'ok', text: update?.state === 'rollback_completed' ? 'Rolled back' : 'Running' };
}

/**
 * Returns the status of a stack. A job or migration that has failed serves nobody, so its stack is
 * not down.
 */
export function stackStatus(services: readonly ServiceRow[]): Status {
  const [worst] = services.map(serviceStatus).sort((a, b) => severity[b.level] - severity[a.level]);
  if (worst?.level === 'critical') {
    const failed = services.filter((one) => serviceStatus(one).level === 'critical');
    if (failed.every(({ mode, isMigration }) => isMigration || mode === 'job'))
      return { level: 'critical', text: failed.some((one) => one.isMigration) ? 'Migration failed' : 'Job failed' };
    return { level: 'critical', text: countStackTasks(services).running > 0 ? 'Partly down' : 'Down' };
  }
  if (worst?.level === 'ok' && services.some(({ stopped }) => stopped))
    return { level: 'idle', text: 'Partly stopped' };
  if (worst?.level === 'ok') return { level: 'ok', text: 'Running' };
  return worst ?? { level: 'idle', text: 'Not deployed' };
}

/**
 * Formats the running and desired tasks: `2/3`. For a job without a schedule, the first number
 * counts completions.
 */
export function replicasText({ mode, running, desired, done, schedule }: ServiceRow): string {
  return `${mode === 'job' && !schedule ? done : running}/${desired}`;
}

/** Counts the tasks of a stack. Jobs, and slots that have completed for good, need not run. */
export function countStackTasks(services: readonly ServiceRow[]): Pick<ServiceRow, 'running' | 'desired'> {
  const total = { running: 0, desired: 0 };
  for (const { mode, isCancelled, running, desired, done } of services) {
    if (mode === 'job' || isCancelled) continue;
    const completed = Math.max(0, done - running);
    total.running += running;
    total.desired += Math.max(0, desired - completed);
  }
  return total;
}

/**
 * Returns the status of a node. `tasks` are the node's tasks, and `problems` are the cluster's
 * problems.
 */
export function nodeStatus(
  { id, state, availability, manager }: NodeRow,
  tasks: readonly TaskRow[],
  problems: readonly Problem[],
): Status {
  if (state === 'down') return { level: 'critical', text: 'Down' };
  if (manager === 'unreachable') return { level: 'warning', text: 'Unreachable' };
  if (state !== 'ready') return { level: 'busy', text: capitalize(state) };
  if (availability === 'active') return { level: 'ok', text: 'Ready' };
  if (availability === 'pause') return { level: 'idle', text: 'Paused' };
  const keepsData = problems.some(({ code, subject }) => code === undrainedCode && subject.id === id);
  return tasks.every(hasEnded) && !keepsData ? { level: 'idle', text: 'Drained' } : { level: 'busy', text: 'Draining' };
}

export function taskStatus(task: TaskRow, { nodes, tasks }: ClusterState): Status {
  const text = capitalize(task.state);
  if (hasEnded(task)) return { level: hasFailed(task) ? 'critical' : 'idle', text };
  if (nodes.get(task.nodeId)?.state === 'down')
    return isReplaced(tasks, task) ? { level: 'idle', text: 'Replaced' } : { level: 'warning', text: 'Unknown' };
  if (task.isUnhealthy) return { level: 'warning', text: 'Unhealthy' };
  if (isStopping(task)) return { level: 'busy', text: 'Stopping' };
  if (task.state === 'running') return { level: 'ok', text };
  if (task.desired === 'ready' && followsFailure(tasks, task)) return { level: 'warning', text: 'Restarting' };
  return { level: task.error === '' ? 'busy' : 'warning', text };
}

export function allProblems({ problems, services }: ClusterState): readonly Problem[] {
  const troubled = [...services.values()].filter((service) => service.problems.length > 0);
  return mergeByCause(worstFirst([...problems, ...sortedByName(troubled).flatMap((service) => service.problems)]));
}

/**
 * Describes the cluster in one line: its worst problem, or else what it is busy with. A view that
 * lists the advice itself turns `withAdvice` off.
 */
export function health(state: ClusterState, { withAdvice = true } = {}): Status {
  const { loaded, error, nodes, services } = state;
  if (error !== '') return { level: 'critical', text: 'The state of the cluster is unknown.' };
  if (!loaded) return { level: 'idle', text: 'Connecting…' };
  const problems = allProblems(state);
  const [worst, ...others] = problems.filter(isFault);
  if (worst !== undefined) {
    const text =
      others.length === 0 ? asSentence(worst.text, worst.subject.name) : `${others.length + 1} problems: ${worst.text}`;
    return { ...problemStatus(worst), text };
  }
  // An empty start is only advice, since the owner has allowed it. But data is missing.
  const emptied = problems.find(({ code }) => code === 'started-empty');
  if (emptied !== undefined)
    return { level: 'warning', text: `Service ${emptied.subject.name} runs without its earlier data.` };
  const [busy, ...more] = [...services.values()].filter(
    (one) => one.mode !== 'job' && serviceStatus(one).level === 'busy',
  );
  if (more.length > 0) return { level: 'busy', text: `${more.length + 1} services are starting or updating.` };
  if (busy?.next !== undefined) return { level: 'busy', text: `Service ${busy.name} waits: ${busy.next.message}.` };
  if (busy !== undefined)
    return { level: 'busy', text: `Service ${busy.name} is ${serviceStatus(busy).text.toLowerCase()}.` };
  if (services.size === 0) return { level: 'ok', text: 'The cluster is ready for its first service.' };
  const advice = !withAdvice || problems[0] === undefined ? '' : ` Note: ${problems[0].text}`;
  return {
    level: 'ok',
    text: `All is well: ${plural(services.size, 'service')} on ${plural(nodes.size, 'node')}.${advice}`,
  };
}

/** Says how many more managers may fail before the cluster accepts no changes. */
export function quorumText({ nodes }: ClusterState): string {
  const managers = [...nodes.values()].filter(({ votes }) => votes);
  if (managers.length === 1) return 'One manager: if it fails, tasks keep running but nothing can change.';
  const reachable = managers.filter(({ manager, state }) => manager !== 'unreachable' && state !== 'down').length;
  const spare = reachable - Math.floor(managers.length / 2) - 1;
  return `${reachable} of ${managers.length} managers are reachable: ${spare > 0 ? spare : 'none'} may fail.`;
}
