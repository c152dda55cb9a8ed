/** Judges the cluster and its parts in words. Pure. */

import { capitalize, plural } from '../lib/text.ts';
import { followsFailure, hasEnded, hasFailed, isStopping, sortedByName } from './select.ts';
import type { ClusterState, NodeRow, ServiceRow, TaskRow } from './state.ts';

/** `busy` passes by itself. `idle` is neither good nor bad. */
export type Level = 'ok' | 'idle' | 'busy' | 'warning' | 'critical';

export interface Status {
  readonly level: Level;
  readonly text: string;
}

/** The worst has the highest. */
export const severity: Readonly<Record<Level, number>> = { idle: 0, ok: 1, busy: 2, warning: 3, critical: 4 };

export function isTrouble({ level }: Pick<Status, 'level'>): boolean {
  return severity[level] >= severity.warning;
}

/** The rest keeps its order, so that rows do not jump with every update. */
export function troubleFirst<T>(rows: readonly T[], statusOf: (row: T) => Pick<Status, 'level'>): T[] {
  const rank = (row: T) => Math.max(severity.busy, severity[statusOf(row).level]);
  return rows.toSorted((a, b) => rank(b) - rank(a));
}

const updateStatuses: Readonly<Record<string, Status>> = {
  updating: { level: 'busy', text: 'Updating' },
  rollback_started: { level: 'busy', text: 'Rolling back' },
  paused: { level: 'warning', text: 'Update paused' },
  rollback_paused: { level: 'warning', text: 'Rollback paused' },
};

export function serviceStatus({
  mode,
  running,
  desired,
  done,
  update,
  stopped,
  blocked,
  failed,
  schedule,
}: ServiceRow): Status {
  if (stopped) return { level: 'idle', text: 'Stopped' };
  if (schedule?.Problem !== undefined) return { level: 'warning', text: `Run ${schedule.Problem.Outcome}` };
  if (schedule?.Runs[0]?.Outcome === 'running') return { level: 'busy', text: running > 0 ? 'Running' : 'Starting' };
  if (schedule !== undefined) return { level: 'idle', text: 'Scheduled' };
  if (mode === 'job') {
    if (failed) return { level: 'critical', text: 'Failed' };
    if (done >= desired) return { level: 'idle', text: 'Complete' };
    return running > 0 ? { level: 'busy', text: 'Running' } : { level: 'warning', text: 'Incomplete' };
  }
  if (running === 0 && done > 0 && done >= desired) return { level: 'idle', text: 'Complete' };
  if (desired === 0) return { level: 'idle', text: 'No tasks' };
  if (done === 0) return { level: 'critical', text: 'Down' };
  const text = update?.state === 'rollback_completed' ? 'Rolled back' : 'Running';
  const steady: Status = done < desired ? { level: 'warning', text: 'Degraded' } : { level: 'ok', text };
  return updateStatuses[blocked ? 'paused' : (update?.state ?? '')] ?? steady;
}

/** `2/3`. For a job without a schedule it counts completions. */
export function replicasText({ mode, running, desired, done, schedule }: ServiceRow): string {
  return `${mode === 'job' && !schedule ? done : running}/${desired}`;
}

/** `tasks`: those of the node. */
export function nodeStatus({ state, availability, manager }: NodeRow, tasks: readonly TaskRow[]): Status {
  if (state === 'down') return { level: 'critical', text: 'Down' };
  if (manager === 'unreachable') return { level: 'warning', text: 'Unreachable' };
  if (state !== 'ready') return { level: 'warning', text: capitalize(state) };
  if (availability === 'active') return { level: 'ok', text: 'Ready' };
  if (availability === 'pause') return { level: 'idle', text: 'Paused' };
  return tasks.every(hasEnded) ? { level: 'idle', text: 'Drained' } : { level: 'busy', text: 'Draining' };
}

export function taskStatus(task: TaskRow, { nodes, tasks }: ClusterState): Status {
  const text = capitalize(task.state);
  if (hasEnded(task)) return { level: hasFailed(task) ? 'critical' : 'idle', text };
  if (nodes.get(task.nodeId)?.state === 'down') return { level: 'warning', text: 'Unknown' };
  if (isStopping(task)) return { level: 'busy', text: 'Stopping' };
  if (task.state === 'running') return { level: 'ok', text };
  if (task.desired === 'ready' && followsFailure(tasks, task)) return { level: 'warning', text: 'Restarting' };
  return { level: task.error === '' ? 'busy' : 'warning', text };
}

/** The cluster in one sentence, the worst news first. `warnings`: those of `info`. */
export function health({ loaded, error, nodes, services }: ClusterState, warnings: readonly string[] = []): Status {
  if (error !== '') return { level: 'critical', text: 'The state of the cluster is unknown.' };
  if (!loaded) return { level: 'idle', text: 'Connecting…' };
  const hosts = (level: Level) => [...nodes.values()].filter((node) => nodeStatus(node, []).level === level);
  const having = (...texts: string[]) =>
    [...services.values()].filter((one) => texts.includes(serviceStatus(one).text));
  const findings = [
    ...finding('critical', having('Down'), ['service', 'down']),
    ...finding('warning', hosts('critical'), ['node', 'down']),
    ...finding('warning', hosts('warning'), ['node', 'not answering']),
    ...finding('warning', having('Degraded'), ['service', 'missing tasks']),
    ...finding('warning', having('Update paused', 'Rollback paused'), ['service', 'paused in an update']),
    ...finding('warning', having('Failed', 'Run failed'), ['job', 'failing']),
    ...finding('warning', having('Run missed', 'Run skipped'), ['job', 'missing runs']),
    ...finding('warning', having('Incomplete'), ['job', 'incomplete']),
    ...finding('busy', having('Updating', 'Rolling back'), ['service', 'updating']),
  ];
  const [worst] = findings;
  // A service that is down comes before one that only has a second copy of its volume.
  const volume = [...having('Down', 'Degraded'), ...services.values()].find((one) => one.dataWarning)?.dataWarning;
  const route = [...services.values()].find((one) => one.routeProblem)?.routeProblem;
  const data = volume ?? (route && `${capitalize(route)}.`);
  if (worst !== undefined) {
    const list = new Intl.ListFormat('en-GB').format(findings.map(({ text }) => text));
    const level = data !== undefined && worst.level === 'busy' ? 'warning' : worst.level;
    return { level, text: `${capitalize(list)}.${data === undefined ? '' : ` ${data}`}` };
  }
  if (data !== undefined) return { level: 'warning', text: data };
  if (warnings[0] !== undefined) return { level: 'warning', text: capitalize(warnings[0]) };
  const crowded = [...services.values()].find((one) => one.crowded)?.crowded;
  if (crowded !== undefined) return { level: 'warning', text: crowded };
  if (services.size === 0) return { level: 'ok', text: 'The cluster is ready for its first service.' };
  return { level: 'ok', text: `All is well: ${plural(services.size, 'service')} on ${plural(nodes.size, 'node')}.` };
}

function finding(level: Level, rows: readonly { readonly name: string }[], [noun, what]: [string, string]): Status[] {
  const [first, second] = sortedByName(rows);
  if (first === undefined) return [];
  const subject = second === undefined ? `${noun} ${first.name} is` : `${plural(rows.length, noun)} are`;
  return [{ level, text: `${subject} ${what}` }];
}

/** How many more managers may fail before the cluster accepts no changes. */
export function quorumText({ nodes }: ClusterState): string {
  const managers = [...nodes.values()].filter(({ manager }) => manager !== '');
  if (managers.length === 1) return 'One manager: if it fails, tasks keep running but nothing can change.';
  const reachable = managers.filter(({ manager, state }) => manager !== 'unreachable' && state !== 'down').length;
  const spare = reachable - Math.floor(managers.length / 2) - 1;
  return `${reachable} of ${managers.length} managers are reachable: ${spare > 0 ? spare : 'none'} may fail.`;
}
