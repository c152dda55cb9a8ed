/**
 * A migration is a service that another one depends on with `service_completed_successfully`. A
 * release of the dependant waits until the migration has succeeded (`next.ts`). Pure.
 */
import { sameCode } from '../model/equal.ts';
import type { Service, Task } from '../model/objects.ts';
import { findCancellation } from '../model/releases/cancellation.ts';
import { ownLabels } from '../model/services/labels.ts';
import type { Labels, TaskSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { completionOf } from '../tasks/outcome.ts';

/** Why a task may not start yet: a migration or another dependency comes first. */
export interface StartWait {
  readonly text: string;
  /** Whether what the task waits for has failed, so that waiting alone will not help. */
  readonly hasFailed: boolean;
  /** When the wait ends without any event, in ms since the epoch. */
  readonly until?: number;
}

/** The names of the migrations of a service with these labels. */
export function migrationsOf(labels: Labels): readonly string[] {
  return ownLabels.dependsOn
    .read(labels)
    .flatMap(({ name, condition }) => (condition === 'service_completed_successfully' ? name : []));
}

export function isMigration(view: ClusterView, service: Service): boolean {
  return listDependants(view, service).length > 0;
}

/** Lists the services that wait for this one to complete, by their spec or the one beside it. */
export function listDependants(view: ClusterView, { spec: { Name } }: Service): readonly Service[] {
  return [...view.servicesBy('dependency', Name.toLowerCase())].filter(({ spec, next }) =>
    [spec, next?.spec ?? spec].some(({ Labels }) => migrationsOf(Labels).includes(Name)),
  );
}

/** Whether `job` gets no further attempt, because its release was rolled back. */
export function isCancelled(view: ClusterView, job: Service): boolean {
  return findCancellation(job) !== undefined && completionOf(view, job) !== 'succeeded';
}

export function sentAt(job: Service): number {
  return job.jobStatus?.lastExecution ?? revisedAt(job);
}

/** Whether the task's container was started. */
export function hasRun({ runningSince, status: { state } }: Task): boolean {
  return runningSince !== undefined || state === TaskState.complete || state === TaskState.failed;
}

/** Lists the specs of the service's tasks that have run, one for each spec version. */
export function listRunSpecs(view: ClusterView, { id }: Service): readonly TaskSpec[] {
  const specs = new Map<number, TaskSpec>();
  for (const task of view.tasksOfService(id)) if (hasRun(task)) specs.set(task.specVersion, task.spec);
  return [...specs.values()];
}

export function hasRunBefore(view: ClusterView, service: Service, spec: TaskSpec): boolean {
  return listRunSpecs(view, service).some((other) => sameCode(other, spec));
}

export function revisedAt(service: Service): number {
  return service.revisedAt ?? service.meta.createdAt;
}

export function isRolledBack({ rollbackRevision, revision = 1 }: Service): boolean {
  return rollbackRevision === revision;
}
