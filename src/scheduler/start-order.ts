import { hasSchedule } from '../model/job.ts';
import type { Service, Task } from '../model/objects.ts';
import { ownLabels, type StartCondition } from '../model/service-labels.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { findMigrationWait, type StartWait } from '../tasks/migration.ts';

/**
 * Returns the wait for the dependency that blocks the task, or undefined if it may start. Only the
 * first tasks of a service wait: once it has run, a failure of a service that it depends on must
 * not keep it down. Migrations are awaited at every deploy (`tasks/migration.ts`).
 */
export function dependencyWaitOf(
  view: ClusterView,
  { serviceId, serviceLabels, spec }: Task,
  now: number,
): StartWait | undefined {
  const own = view.get('service', serviceId);
  const migrationWait = own && findMigrationWait(view, own, now, spec);
  if (migrationWait !== undefined) return migrationWait;
  const dependencies = ownLabels.dependsOn.read(serviceLabels);
  if (dependencies.length === 0 || someTask(view, serviceId, hasStarted)) return undefined;
  const missing = dependencies.find(({ name, condition }) => {
    const service = view.serviceByName(name);
    return service !== undefined && wantsTasks(service) && !someTask(view, service.id, fulfils[condition]);
  });
  return missing && { text: `service ${missing.name} has to ${words[missing.condition]} first`, hasFailed: false };
}

const fulfils: Readonly<Record<StartCondition, (task: Task) => boolean>> = {
  service_started: hasStarted,
  // A task with a health check reaches `running` only once it is healthy.
  service_healthy: ({ status: { state } }) => state === TaskState.running || state === TaskState.complete,
  service_completed_successfully: ({ status }) => status.state === TaskState.complete,
};

const words: Readonly<Record<StartCondition, string>> = {
  service_started: 'start',
  service_healthy: 'be healthy',
  service_completed_successfully: 'complete',
};

function hasStarted({ status: { state } }: Task): boolean {
  return state >= TaskState.starting && state <= TaskState.failed;
}

function wantsTasks({ spec: { Mode: mode, Labels } }: Service): boolean {
  return mode.Replicated?.Replicas !== 0 && !hasSchedule(Labels);
}

function someTask(view: ClusterView, serviceId: string, fits: (task: Task) => boolean): boolean {
  for (const task of view.tasksOfService(serviceId)) if (fits(task)) return true;
  return false;
}
