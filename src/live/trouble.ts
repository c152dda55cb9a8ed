/** What is wrong with the cluster, worst first, each with its reason and its remedy. Pure. */

import { groupBy } from '../lib/group-by.ts';
import type { Finding } from '../model/messages/doctor.ts';
import { isTrouble, nodeStatus, replicasText, type Status, serviceStatus, troubleFirst } from './health.ts';
import { currentTasks, hasEnded, hasFailed, sortedByName, taskName } from './select.ts';
import type { ClusterState, NodeRow, ServiceRow, TaskRow } from './state.ts';

export interface Trouble extends Status {
  /** Absent: it concerns the cluster. */
  readonly subject?: NodeRow | ServiceRow | undefined;
  readonly reason: string;
  /** Commands. Empty: the reason says what to do. */
  readonly remedy: readonly string[];
}

/** `findings`: those of `doctor`. `warnings`: those of `info`. Each cause is told once. */
export function troublesOf(state: ClusterState, findings: readonly Finding[], warnings: readonly string[]): Trouble[] {
  const nodes = sortedByName(state.nodes.values());
  const tasks = groupBy(state.tasks.values(), ({ serviceId }) => serviceId);
  const troubles = [
    ...nodes.flatMap(ofNode),
    ...sortedByName(state.services.values()).flatMap((one) => ofService(state, one, tasks.get(one.id) ?? [])),
  ];
  const add = (trouble: Omit<Trouble, 'level'>, host: string | undefined) => {
    const subject = nodes.find(({ name }) => name === host);
    const gist = (text: string) => text.replace(/\d+%/, '');
    const cause = gist(trouble.reason.replace(/(\. Run|: add|: free).*/, ''));
    if (!troubles.some((one) => one.subject === (subject ?? one.subject) && gist(one.reason).includes(cause)))
      troubles.push({ ...trouble, level: 'warning', subject });
  };
  for (const { check, node, problem, remedy } of findings) {
    if (problem.startsWith(`${node} is down`)) continue; // the state knows whether it still is
    add({ text: `Doctor: ${check}`, reason: problem, remedy: remedy.map(({ on, run }) => `${on}# ${run}`) }, node);
  }
  for (const warning of warnings) {
    const [, host, reason = warning] = /^node (\S+): (.*)/s.exec(warning) ?? [];
    if (findings.some(({ remedy }) => remedy.some(({ on, run }) => on === host && reason.endsWith(run)))) continue;
    add({ text: 'Warning', reason, remedy: [] }, host);
  }
  return troubleFirst(troubles, (one) => one);
}

function ofNode(node: NodeRow): Trouble[] {
  const status = nodeStatus(node, []);
  if (!isTrouble(status)) return [];
  const reason = (node.state !== 'ready' && node.message) || 'the managers do not reach it';
  const remedy = node.state === 'down' ? `${node.name}# systemctl start tscluster` : 'tscluster doctor';
  return [{ ...status, subject: node, reason, remedy: [remedy] }];
}

function ofService(state: ClusterState, subject: ServiceRow, tasks: readonly TaskRow[]): Trouble[] {
  const status = serviceStatus(subject);
  const warning = (text: string, reason: string | undefined, ...remedy: string[]): Trouble[] =>
    reason === undefined ? [] : [{ level: 'warning', text, subject, reason, remedy }];
  return [
    ...(isTrouble(status)
      ? [{ ...status, subject, ...causeOf(state, subject, tasks) }]
      : warning('Volume', subject.dataWarning)),
    ...warning('Route', subject.routeProblem, 'tscluster route ls'),
    ...warning('Crowded', subject.crowded),
  ];
}

function causeOf(state: ClusterState, service: ServiceRow, tasks: readonly TaskRow[]) {
  const { name, dataWarning, schedule, update, blocked, canRollBack } = service;
  const cause = (reason: string, ...verbs: string[]) => ({
    reason: dataWarning === undefined ? reason : `${reason}. ${dataWarning}`,
    remedy: verbs.map((verb) => `tscluster service ${verb} ${name}`),
  });
  if (schedule?.Problem !== undefined) return cause(schedule.Problem.Message, 'logs', 'run');
  if (blocked) return cause('its migration has failed', 'explain');
  const failed = currentTasks(tasks).find(hasFailed);
  const task = failed ?? tasks.find((one) => !hasEnded(one) && one.error !== '');
  const error = task && `${taskName(state, task)}: ${task.error}`;
  if (update?.state === 'paused' && canRollBack) return cause(error ?? update.message, 'logs', 'rollback');
  if (failed === undefined && dataWarning !== undefined) return { reason: dataWarning, remedy: [] };
  return cause(error ?? `it has ${replicasText(service)} tasks`, failed?.state === 'failed' ? 'logs' : 'explain');
}
