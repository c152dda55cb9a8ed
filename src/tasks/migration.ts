/**
 * A migration is a service that another one depends on with `service_completed_successfully`. Code
 * that is new to the dependant waits until the migration's current spec has succeeded. Code that
 * has run before never waits, so a failed migration keeps no service down. Pure.
 */
import { autoscaleOf } from '../model/autoscale.ts';
import { sameSpec, sameTaskSpec } from '../model/equal.ts';
import { hasSchedule } from '../model/job.ts';
import type { Service, Task } from '../model/objects.ts';
import { currentRevision, revisionsOf } from '../model/revisions.ts';
import { ownLabels } from '../model/service-labels.ts';
import type { Labels, TaskSpec } from '../model/spec.ts';
import { isStopped } from '../model/stopped.ts';
import { TaskState } from '../model/task-state.ts';
import { isScaled } from '../model/update.ts';
import type { ClusterView } from '../model/view.ts';
import { completionOf } from './outcome.ts';
import { isJob } from './slot.ts';
import { isLive } from './task.ts';

/** A client may send the migration's update this long after that of its dependant. */
const reorderMs = 2_000;
/** The same for a new image. Docker's client asks a registry between any two services. */
const imageReorderMs = 30_000;

/** Why a task may not start yet: a migration or another dependency comes first. */
export interface StartWait {
  readonly text: string;
  /** Waiting will not end it. */
  readonly hasFailed: boolean;
  /** When it ends without any event, ms since the epoch. */
  readonly until?: number;
}

/** The names of the migrations of a service with these labels. */
export function migrationsOf(labels: Labels): readonly string[] {
  return ownLabels.dependsOn
    .read(labels)
    .flatMap(({ name, condition }) => (condition === 'service_completed_successfully' ? name : []));
}

export function isMigration(view: ClusterView, { spec: { Name } }: Service): boolean {
  return [...view.list('service')].some(({ spec }) => migrationsOf(spec.Labels).includes(Name));
}

/**
 * Says why the service may not start a task of `spec`. Without `now`, the short wait for an update
 * of the migration is left out.
 */
export function findMigrationWait(
  view: ClusterView,
  service: Service,
  now = Number.POSITIVE_INFINITY,
  spec = service.spec.TaskTemplate,
): StartWait | undefined {
  const names = migrationsOf(service.spec.Labels);
  if (names.length === 0 || isStopped(service) || hasRunBefore(view, service, spec)) return undefined;
  const waits = names.flatMap((name) => findWaitForJob(view, view.serviceByName(name), service, spec) ?? []);
  if (waits.length > 0) return waits.find(({ hasFailed }) => hasFailed) ?? waits[0];
  // Its migration may have failed, and a later one says nothing about it.
  if (!sameCode(spec, service.spec.TaskTemplate)) return { text: 'a newer spec replaces this task', hasFailed: false };
  const until = revisedAt(service) + patienceMs(view, service);
  return until > now ? { text: `service ${names[0]} has to complete first`, hasFailed: false, until } : undefined;
}

/** How long a changed service waits for a change of its migrations that is still to come. */
function patienceMs(view: ClusterView, service: Service): number {
  const { id, spec, deployed, revision = 1 } = service;
  // `tscluster stack deploy` sends them first.
  if (deployed?.After.Revision === revision) return 0;
  const ran = [...view.tasksOfService(id)].filter(hasRun);
  const { Image } = spec.TaskTemplate.ContainerSpec;
  if (isRolledBack(service) || ran.some((task) => task.spec.ContainerSpec.Image === Image)) return reorderMs;
  const hasArrived = (job: Service | undefined) =>
    job !== undefined && ran.every(({ runningSince = 0 }) => runningSince < sentAt(job));
  return migrationsOf(spec.Labels).every((name) => hasArrived(view.serviceByName(name))) ? reorderMs : imageReorderMs;
}

/** Tells the client that has just changed `service` of a wait that it would notice. */
export function orderNotice(view: ClusterView, service: Service, now: number): string[] {
  const { until = now } = findMigrationWait(view, service, now) ?? {};
  if (until - now <= reorderMs) return [];
  const { Name, Labels } = service.spec;
  return [
    `service ${Name} waits up to ${imageReorderMs / 1000}s for a new version of ${migrationsOf(Labels).join(', ')}`,
  ];
}

/**
 * Finds the task of the old code that a new slot copies while the new spec waits for a migration.
 */
export function findOldCodeTemplate(view: ClusterView, service: Service): Task | undefined {
  if (isJob(service) || findMigrationWait(view, service) === undefined) return undefined;
  const { id, spec, previousSpec = spec } = service;
  // Replicas and nodes that come with the new code may not suit the old one.
  const isResized = !isScaled(previousSpec, spec) && !sameSpec(previousSpec.Mode, spec.Mode);
  if (isResized && autoscaleOf(spec) === undefined) return undefined;
  return [...view.tasksOfService(id)].findLast(
    (task) =>
      isLive(task) &&
      sameSpec(task.spec.Placement?.Constraints ?? [], spec.TaskTemplate.Placement?.Constraints ?? []) &&
      !sameCode(task.spec, spec.TaskTemplate) &&
      hasRunBefore(view, service, task.spec),
  );
}

function findWaitForJob(
  view: ClusterView,
  job: Service | undefined,
  dependant: Service,
  spec: TaskSpec,
): StartWait | undefined {
  // There is no run to wait for.
  if (job === undefined || hasSchedule(job.spec.Labels) || job.spec.Mode.Replicated?.Replicas === 0) return undefined;
  const text = `service ${job.spec.Name} has to complete first`;
  const never = (why: string) => ({ text: `${text}, but ${why}`, hasFailed: true });
  // The success of the earlier migration does not prepare for the later code.
  if (isRolledBack(job) && !isRolledBack(dependant) && revisedAt(job) >= revisedAt(dependant))
    return never(`was rolled back: roll ${dependant.spec.Name} back too`);
  const completion = completionOf(view, job);
  if (completion === 'succeeded') return undefined;
  // The release that needed it was taken back.
  if (completion === 'failed' && isOfEarlierRelease(view, job, dependant, spec)) return undefined;
  if (isStopped(job)) return never('is stopped');
  return completion === 'failed' ? never('has failed') : { text, hasFailed: false };
}

/**
 * Whether `spec` is a change by hand to what the dependant was rolled back to after the job's run.
 */
function isOfEarlierRelease(view: ClusterView, job: Service, dependant: Service, spec: TaskSpec): boolean {
  const revisions = [...revisionsOf(view, dependant.id), currentRevision(dependant)];
  const at = revisions.findLastIndex(({ isRollback }) => isRollback);
  const [abandoned, rollback] = [revisions[at - 1], revisions[at]];
  if (abandoned === undefined || rollback === undefined) return false;
  // The job has run again since, or a deploy has brought another release.
  if (sentAt(job) > rollback.since || (dependant.deployed?.After.Revision ?? 0) > rollback.number) return false;
  const earlier = rollback.spec.TaskTemplate;
  // A rollback can also return to code that has never run, and that may need the job.
  if (!hasRunBefore(view, dependant, earlier)) return false;
  return spec.ContainerSpec.Image === earlier.ContainerSpec.Image && !sameCode(spec, abandoned.spec.TaskTemplate);
}

function sentAt(job: Service): number {
  return job.jobStatus?.lastExecution ?? revisedAt(job);
}

/** Its container was started. */
export function hasRun({ runningSince, status: { state } }: Task): boolean {
  return runningSince !== undefined || state === TaskState.complete || state === TaskState.failed;
}

function hasRunBefore(view: ClusterView, { id }: Service, spec: TaskSpec): boolean {
  const specs = new Map<number, TaskSpec>();
  for (const task of view.tasksOfService(id)) if (hasRun(task)) specs.set(task.specVersion, task.spec);
  return [...specs.values()].some((other) => sameCode(other, spec));
}

/** A restart, other limits or another placement bring no new code. */
function sameCode(one: TaskSpec, other: TaskSpec): boolean {
  return sameTaskSpec({ ContainerSpec: one.ContainerSpec }, { ContainerSpec: other.ContainerSpec });
}

function revisedAt(service: Service): number {
  return service.revisedAt ?? service.meta.createdAt;
}

function isRolledBack({ rollbackRevision, revision = 1 }: Service): boolean {
  return rollbackRevision === revision;
}
