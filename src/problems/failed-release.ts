/** The problems of a release that has failed, or that was dropped before it ran. Pure. */

import { type Task } from '../model/objects.ts';
import type { Problem } from '../model/problem.ts';
import { isPaused } from '../model/releases/update.ts';
import { stackLabel } from '../model/services/labels.ts';
import { isUnreleased, isWaiting } from '../model/services/next-spec.ts';
import { isStopped } from '../model/services/stopped.ts';
import { type ClusterView } from '../model/view.ts';
import { runsOnce } from '../releases/change.ts';
import { isCancelled, isMigration, listDependants, migrationsOf } from '../releases/migration.ts';
import { adviseRollback } from '../releases/rollback/rollback-advice.ts';
import { getTriedRevision, isStartOnTrial } from '../releases/trial.ts';
import { givenUpTasks } from '../tasks/outcome.ts';
import { type Found, type ServiceFacts, serviceCommands } from './facts.ts';

/** The codes under which a service's own failure appears. */
const failureCodes: readonly Found['code'][] = ['given-up', 'update-paused', 'restarting', 'crash-loop'];

/** Finds the write that was dropped. Only a new service is down because of that. */
export function* findDroppedWrite({ view, now, service }: ServiceFacts): Iterable<Found> {
  const { failure, spec = service.spec } = service.next ?? {};
  if (failure === undefined) return;
  const { dependency } = failure;
  const isNew = isUnreleased(service);
  const head = isNew ? `service ${spec.Name} does not start` : `the update of ${spec.Name} was dropped`;
  const found = {
    level: isNew && !runsOnce(view, service) ? 'critical' : 'warning',
    check: 'services',
    text: `${head}: ${failure.text}`,
    since: failure.at,
  } as const;
  const back = adviseRollback(view, service, now);
  const byHand = `update ${spec.Name} ${isNew ? 'with --force' : 'again'}`;
  const again = `; mend that, and ${stackLabel in spec.Labels ? 'deploy again' : byHand}`;
  if (dependency === undefined) {
    yield { ...found, code: 'update-refused', remedy: back };
  } else if (migrationsOf(spec.Labels).includes(dependency)) {
    const error = findFailedRun(view, [dependency])?.status.err;
    const text = `${found.text}${error ? `: ${error}` : ''}${again}`;
    const remedy = [...offerCommand(view, dependency, error === undefined ? 'explain' : 'logs'), ...back];
    yield { ...found, code: 'migration-failed', text, remedy, cause: dependency };
  } else {
    const remedy = [...offerCommand(view, dependency, 'explain'), ...back];
    const cause = findRootCause(view, dependency);
    yield { ...found, code: 'dependency-failed', text: `${found.text}${again}`, remedy, cause };
  }
}

/** Offers a command on a dependency, unless that was removed. */
function offerCommand(view: ClusterView, name: string, verb: 'logs' | 'explain'): Problem['remedy'] {
  const service = view.serviceByName(name);
  return service === undefined ? [] : serviceCommands(service, verb);
}

/** Follows a chain of dropped writes to the service whose failure has begun it. */
function findRootCause(view: ClusterView, first: string): string {
  const names = new Set([first]);
  // The loop also visits the names that it adds.
  for (const name of names) names.add(view.serviceByName(name)?.next?.failure?.dependency ?? name);
  return [...names].at(-1) ?? first;
}

function findFailedRun(view: ClusterView, names: readonly string[]): Task | undefined {
  return names.flatMap((name) => view.serviceByName(name) ?? []).flatMap((job) => givenUpTasks(view, job))[0];
}

/**
 * Marks a migration's failure as the cause of its problems. Once the migration is cancelled, its
 * failure is only advice, which causes no notification.
 */
export function withMigrationCause({ view, now, service }: ServiceFacts, found: readonly Found[]): readonly Found[] {
  const { Name } = service.spec;
  if (!isStopped(service) && isCancelled(view, service)) {
    const text = `the ${isMigration(view, service) ? 'migration' : 'job'} ${Name} has not succeeded, and its deploy was rolled back; it runs only when you deploy that version again, or a new one`;
    const note = {
      code: 'given-up',
      level: 'advice',
      check: 'services',
      text,
      remedy: serviceCommands(service, 'logs'),
    } as const;
    return [note, ...found.filter((one) => !isFailure(one) && one.code !== 'not-starting')];
  }
  if (!found.some(isFailure) || !isMigration(view, service)) return found;
  // While the migration is retried, its dependants have no problem of their own that names their
  // rollback.
  const waiting = listDependants(view, service).find(isWaiting);
  const steps = waiting === undefined ? [] : adviseRollback(view, waiting, now);
  return found.map((one) => (isFailure(one) ? { ...addSteps(one, steps), cause: Name } : one));
}

/**
 * Adds the rollback command to the failures of a spec that has never served, and that a start has
 * tried. No update judges a start, so there is no paused update whose problem would advise the
 * rollback.
 */
export function adviseOnFailedStart({ view, now, service }: ServiceFacts, found: readonly Found[]): readonly Found[] {
  if (!isStartOnTrial(service) || isPaused(service) || !found.some(isFailure)) return found;
  if (getTriedRevision(view, service, now).trial === undefined) return found;
  const back = adviseRollback(view, service, now);
  return found.map((one) => (isFailure(one) ? addSteps(one, back) : one));
}

function isFailure({ code }: Found): boolean {
  return failureCodes.includes(code);
}

function addSteps(problem: Found, more: Problem['remedy']): Found {
  const steps = new Map([...(problem.remedy ?? []), ...more].map((step) => [step.run, step]));
  return { ...problem, remedy: [...steps.values()] };
}
