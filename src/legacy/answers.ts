/**
 * Managers up to d540bd71 have no list of problems, and do not say whether a service has given up.
 * A newer client makes do with what they answer.
 */

import type { ApiInfo, ApiNode, ApiService, ApiTask } from '../model/messages/api-types.ts';
import type { DoctorReport } from '../model/messages/doctor.ts';
import { type Problem, type Subject, wholeCluster } from '../model/problem.ts';
import { isJobSpec } from '../model/services/job.ts';
import { TaskState } from '../model/task-state.ts';
import { hasRestartLimit } from '../tasks/outcome.ts';
import type { TaskFacts } from '../tasks/task.ts';

/**
 * Lists the problems of a service, from a manager of any release. `service` must have been read
 * with its status.
 */
export function problemsIn(service: ApiService): readonly Problem[] {
  const { ID, Spec, ServiceStatus: status, Schedule, UpdateStatus, Stopped } = service;
  if (status === undefined || status.Outcome !== undefined) return status?.Problems ?? [];
  const subject: Subject = { kind: 'service', id: ID, name: Spec.Name };
  const faults = [
    Schedule?.Problem && `job ${Spec.Name}: ${Schedule.Problem.Message}`,
    ...(status.TsCluster?.DataWaits ?? []),
    ...(status.TsCluster?.DataCopies ?? []),
    UpdateStatus?.State?.endsWith('paused') && `service ${Spec.Name}: ${UpdateStatus.Message}`,
    status.Held?.HasFailed && status.Held.Message,
    status.RouteProblem,
  ];
  const advice = [Stopped && `service ${Spec.Name} is stopped`, status.Crowded];
  return [...untyped(subject, 'warning', faults), ...untyped(subject, 'advice', advice)];
}

/**
 * Reports missing tasks as a problem if the manager is of an earlier release. Such a manager does
 * not say whether the missing tasks are merely starting.
 */
export function shortageIn(
  { ID, Spec, ServiceStatus, Stopped }: ApiService,
  done: number,
  total: number,
): readonly Problem[] {
  if (ServiceStatus?.Outcome !== undefined || Stopped || isJobSpec(Spec) || done >= total) return [];
  const subject: Subject = { kind: 'service', id: ID, name: Spec.Name };
  const text = `service ${Spec.Name} is ${done === 0 ? 'down' : 'missing tasks'}`;
  return [
    { code: 'degraded', subject, level: done === 0 ? 'critical' : 'warning', check: 'services', text, remedy: [] },
  ];
}

export function problemsInInfo({ Warnings }: ApiInfo, nodes: readonly ApiNode[]): readonly Problem[] {
  const down = nodes.map(
    ({ Description, Status }) => Status.State === 'down' && `node ${Description.Hostname} is down`,
  );
  return [...untyped(wholeCluster, 'critical', down), ...untyped(wholeCluster, 'warning', Warnings ?? [])];
}

export function measuredIn({ problems, findings }: DoctorReport): readonly Problem[] {
  if (problems !== undefined) return problems.filter(({ isMeasured }) => isMeasured);
  return findings.map(({ check, problem: text, remedy }) => ({
    code: check,
    subject: wholeCluster,
    level: 'warning',
    check,
    text,
    remedy,
  }));
}

function untyped(subject: Subject, level: Problem['level'], texts: readonly (string | false | undefined)[]): Problem[] {
  return texts.flatMap((text) => (text ? { code: level, subject, level, check: 'services', text, remedy: [] } : []));
}

/**
 * Whether a slot of the service has failed and gets no further attempt. `last` has the current task
 * of each slot.
 */
export function hasGivenUp({ Spec, ServiceStatus }: ApiService, last: readonly TaskFacts[]): boolean {
  if (ServiceStatus?.Outcome !== undefined) return ServiceStatus.Outcome === 'failed';
  // A successor is written together with the `shutdown` of the task that it follows.
  const hasFailed = ({ desired, status: { state } }: TaskFacts) =>
    desired === TaskState.shutdown && (state === TaskState.failed || state === TaskState.rejected);
  return hasRestartLimit(Spec) && last.some(hasFailed);
}

export function waitsForDependency({ Status }: ApiTask): boolean {
  if (Status.WaitsFor !== undefined) return Status.WaitsFor === 'dependency';
  return Status.State === 'pending' && /^service \S+ has to /.test(Status.Err ?? '');
}

/** Reads how a task ended from the `WaitsFor` of its explanation. */
export function endInWait(text: string): string | undefined {
  return /^nothing: (.*)/s.exec(text)?.[1];
}
