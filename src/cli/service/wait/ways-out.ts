/** The last lines of a wait that has failed: what the user can do next. */

import type { ApiService, Client } from '../../../client/index.ts';
import { listed } from '../../../lib/listed.ts';
import { problemsIn } from '../../../model/problem.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { migrationsOf } from '../../../releases/migration.ts';
import { isAwaited } from '../../../stack/deploy/last-deploy.ts';
import { isOneShot } from '../../../tasks/progress.ts';

interface Failure {
  /**
   * The services that have failed for good, including the migrations that have failed until their
   * deadline and are still retried.
   */
  readonly failed: readonly string[];
  /** The databases whose first start has failed. The way to begin anew is printed already. */
  readonly incomplete: readonly string[];
  readonly isDeploy: boolean;
  /** The command that takes the whole deploy back. */
  readonly wayBack: string | undefined;
  /** The deploy takes itself back, so a further rollback would undo the deploy before it. */
  readonly rollsBack: boolean;
}

/** Lists the ways out for those of the services whose update has failed, or was dropped. */
export async function listWaysOut(
  client: Client,
  services: readonly ApiService[],
  { failed, incomplete, isDeploy, wayBack, rollsBack }: Failure,
): Promise<readonly string[]> {
  const blocked = services.filter((service) => {
    const wait = findWait(service);
    return wait !== undefined && (wait.HasFailed || failed.some((name) => isAwaited(name, [readLabels(service)])));
  });
  const labels = services.map(readLabels);
  const broken: ApiService[] = [];
  for (const name of new Set(services.flatMap(findRequiredDependency))) {
    // The verdict stands, also if the dependency or the managers are gone by now.
    const dependency = await client.services.inspect(name, { status: true }).catch(() => undefined);
    // A migration is no service that its dependants can do without, and a dependency that waits
    // itself is not broken.
    if (dependency !== undefined && !isAwaited(name, labels) && findWait(dependency) === undefined)
      broken.push(dependency);
  }
  // A deploy that names or makes the rollback of its stack needs none for each of its updates.
  const needsOwn = ({ Spec, UpdateStatus }: ApiService): boolean =>
    !isDeploy ||
    UpdateStatus?.State === 'rollback_paused' ||
    (wayBack === undefined && !rollsBack && failed.includes(Spec.Name));
  const back =
    blocked.length === 0
      ? describeWaysBack(services.filter(needsOwn))
      : [describeWaysOut(blocked, [...broken, ...services], wayBack)];
  const isNamed = wayBack === undefined || back.some((line) => line.includes(`"${wayBack}"`));
  const exposed = services.filter((service) => {
    const wait = findWait(service);
    return wait?.HasFailed === false && incomplete.includes(wait.Dependency ?? '');
  });
  return [
    ...broken.filter(({ Spec }) => !incomplete.includes(Spec.Name)).map(describeWayPast),
    ...exposed.map(({ Spec }) => `Until you begin anew, ${Spec.Name} may start on the incomplete database`),
    ...describeMigrationLogs(services),
    ...(isNamed ? [] : [describeWayBack(wayBack)]),
    ...(rollsBack && blocked.length > 0 ? [] : back),
    ...services.flatMap(describeChoice),
  ];
}

export function describeWayBack(command: string): string {
  return `To roll the deploy back, run "${command}"`;
}

/** Points to the failed migrations that the command has not waited for, and so has not shown. */
function describeMigrationLogs(services: readonly ApiService[]): string[] {
  const names = services
    .filter((service) => problemsIn(service).some(({ code }) => code === 'migration-failed'))
    .flatMap((service) => migrationsOf(readLabels(service)))
    .filter((name) => !services.some(({ Spec }) => Spec.Name === name));
  const commands = [...new Set(names)].map((name) => `"tscluster service logs ${name}"`);
  return commands.length === 0 ? [] : [`To see why the migration has failed, run ${listed(commands)}`];
}

/** Finds what the service's write, or else its tasks, wait for. */
function findWait({ ServiceStatus }: ApiService): NonNullable<ApiService['ServiceStatus']>['Held'] {
  return ServiceStatus?.Queued ?? ServiceStatus?.Held;
}

/** Reads the labels that name the dependencies for which the service waits. */
function readLabels({ Spec, TsCluster }: ApiService): ApiService['Spec']['Labels'] {
  return (TsCluster?.QueuedSpec ?? Spec).Labels;
}

function findRequiredDependency(service: ApiService): string | [] {
  const name = findWait(service)?.Dependency;
  if (name === undefined || name === service.Spec.Name) return [];
  return ownLabels.optionalDependencies.read(readLabels(service)).includes(name) ? [] : name;
}

function describeWaysOut(blocked: readonly ApiService[], all: readonly ApiService[], wayBack?: string): string {
  const dropped = blocked.filter(({ ServiceStatus }) => ServiceStatus?.Queued !== undefined);
  const unstarted = blocked.filter(({ ServiceStatus }) => ServiceStatus?.Queued === undefined);
  if (dropped.length === 0 && unstarted.every((one) => findWait(one)?.NeedsStart)) {
    const stopped = new Set(unstarted.flatMap((one) => findWait(one)?.Dependency ?? []));
    return `To let ${listNames(unstarted)} start, run "tscluster service start ${[...stopped].join(' ')}"`;
  }
  // The services may have been read before the deploy's outcome, and then advise nothing.
  const back = quoteRollbacks(all) || (wayBack === undefined ? '' : `"${wayBack}"`);
  return [
    ...(dropped.length === 0 ? [] : [`The update of ${listNames(dropped)} was dropped`]),
    ...(unstarted.length === 0 ? [] : [`The new tasks of ${listNames(unstarted)} do not start`]),
    `Deploy a fix${back === '' ? '' : `, or roll back with ${back}`}`,
  ].join('. ');
}

/** Names the rollbacks for the services whose update, start or rollback has failed. */
function describeWaysBack(services: readonly ApiService[]): string[] {
  // The rollback of a migration would run its earlier version.
  const failed = services.filter((one) => !isOneShot(one.Spec) && quoteRollbacks([one]) !== '');
  return failed.length === 0
    ? []
    : [`To return ${listNames(failed)} to what last worked, run ${quoteRollbacks(failed)}`];
}

/**
 * Leaves the choice to the user where a rollback has failed, and no other revision is known to be
 * safe.
 */
function describeChoice(service: ApiService): string | [] {
  const { Name } = service.Spec;
  if (service.UpdateStatus?.State !== 'rollback_paused' || quoteRollbacks([service]) !== '') return [];
  return `If another revision of ${Name} can use its data, take it from "tscluster service history ${Name}", and run "tscluster service rollback --to REVISION ${Name}"`;
}

/**
 * Lists the rollback commands that the services' problems advise. Returns an empty string if there
 * is none.
 */
function quoteRollbacks(services: readonly ApiService[]): string {
  const steps = services.flatMap(problemsIn).flatMap(({ remedy }) => remedy);
  return listed([...new Set(steps.flatMap(({ run }) => (run.split(' ')[2] === 'rollback' ? `"${run}"` : [])))]);
}

function listNames(services: readonly ApiService[]): string {
  return listed(services.map(({ Spec }) => Spec.Name));
}

/**
 * Says how to deploy without a broken dependency. Stopping the dependency is advised only if none
 * of its tasks serves.
 */
function describeWayPast({ Spec: { Name }, ServiceStatus, Stopped }: ApiService): string {
  const optional = `If its dependants can do without ${Name}, add "required: false" to their depends_on, and deploy again`;
  return ServiceStatus?.RunningTasks === 0 && !Stopped
    ? `${optional}. No task of it serves, so you can also run "tscluster service stop ${Name}" before you deploy again`
    : optional;
}
