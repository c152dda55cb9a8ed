/** Which services a service waits for, by their labels. Pure. */

import type { Service } from '../model/objects.ts';
import { hasSchedule } from '../model/services/job.ts';
import { listNeededNames, ownLabels, type StartCondition } from '../model/services/labels.ts';
import { getWaitingSpec, listUsedSpecs } from '../model/services/next-spec.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { Labels } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { isJob } from '../tasks/slot.ts';

export interface Dependency {
  readonly service: Service;
  readonly condition: StartCondition;
  /** Set by `required: false`. The dependant goes on if such a dependency fails. */
  readonly isOptional: boolean;
}

const conditionWords: Readonly<Record<StartCondition, string>> = {
  service_started: 'start',
  service_healthy: 'be healthy',
  service_completed_successfully: 'complete',
};

export function describeDependency({ service, condition }: Dependency): string {
  return `service ${service.spec.Name} has to ${conditionWords[condition]} first`;
}

export function hasDependencies(labels: Labels): boolean {
  return ownLabels.dependsOn.read(labels).length > 0;
}

export function mustComplete({ condition }: Pick<Dependency, 'condition'>): boolean {
  return condition === 'service_completed_successfully';
}

/**
 * Lists the service's dependencies that can be met. Labels that were set by hand may form a circle,
 * whose members would wait for ever, so dependencies in a circle are left out. One on a migration
 * is left out only if the whole circle consists of migrations.
 */
export function listDependencies(view: ClusterView, { spec }: Service): readonly Dependency[] {
  const optional = ownLabels.optionalDependencies.read(spec.Labels);
  return ownLabels.dependsOn.read(spec.Labels).flatMap(({ name, condition }) => {
    const service = view.serviceByName(name);
    if (service === undefined || !wantsTasks(service)) return [];
    return collectUpstream(view, name, mustComplete({ condition })).has(spec.Name)
      ? []
      : { service, condition, isOptional: optional.includes(name) };
  });
}

/** Lists the migrations without whose success the service gets no new code. */
export function listRequiredMigrations(view: ClusterView, service: Service): readonly Service[] {
  return listDependencies(view, service).flatMap((one) => (mustComplete(one) && !one.isOptional ? one.service : []));
}

/**
 * Lists the dependencies that keep running. If `api` needs `migrate`, and that needs `db`, then
 * `api` awaits `db` too. So the order also holds in a restart, which runs no migration.
 */
export function listAwaited(view: ClusterView, service: Service): readonly Dependency[] {
  const awaited: Dependency[] = [];
  const dependants = new Map([[service.id, { service, isOptional: false }]]);
  // The loop also visits the migrations that it adds, once as optional and once as required.
  for (const dependant of dependants.values()) {
    for (const direct of listDependencies(view, dependant.service)) {
      const one = { ...direct, isOptional: direct.isOptional || dependant.isOptional };
      if (isRun(one)) dependants.set(`${one.service.id} ${one.isOptional}`, one);
      else awaited.push(one);
    }
  }
  return awaited;
}

/** Whether the dependency is work that ends, and no service that keeps running. */
export function isRun(dependency: Dependency): boolean {
  return mustComplete(dependency) || isJob(dependency.service);
}

/** Whether the service is stopped or scaled to 0. */
export function isOff(service: Pick<Service, 'spec' | 'stopped'>): boolean {
  return isStopped(service) || service.spec.Mode.Replicated?.Replicas === 0;
}

/** Collects `first` and the names of all that it waits for, also by way of others. */
export function collectUpstream(view: ClusterView, first: string, onlyMigrations = false): ReadonlySet<string> {
  return collectNames(view, first, (labels) =>
    ownLabels.dependsOn.read(labels).flatMap((next) => (!onlyMigrations || mustComplete(next) ? next.name : [])),
  );
}

/** Does what `collectUpstream` does, and also follows the dependencies without a condition. */
export function collectNeeded(view: ClusterView, first: string): ReadonlySet<string> {
  return collectNames(view, first, listNeededNames);
}

function collectNames(
  view: ClusterView,
  first: string,
  listNext: (labels: Labels | undefined) => readonly string[],
): ReadonlySet<string> {
  const names = new Set([first]);
  // The loop also visits the names that it adds.
  for (const name of names) {
    const service = view.serviceByName(name);
    const specs = service === undefined ? [] : listUsedSpecs(service);
    for (const next of specs.flatMap(({ Labels }) => listNext(Labels))) names.add(next);
  }
  return names;
}

/** Moves each service's dependencies, also those by way of others, before that service. */
export function putDependenciesFirst(view: ClusterView, services: readonly Service[]): readonly Service[] {
  const given = new Set(services.map(({ id }) => id));
  const [seen, sorted]: [Set<string>, Service[]] = [new Set(), []];
  const visit = (service: Service | undefined): void => {
    if (service === undefined || seen.has(service.id)) return;
    seen.add(service.id);
    for (const { name } of ownLabels.dependsOn.read(service.spec.Labels)) visit(view.serviceByName(name));
    if (given.has(service.id)) sorted.push(service);
  };
  for (const service of services) visit(service);
  return sorted;
}

function wantsTasks(service: Service): boolean {
  const { Mode, Labels } = getWaitingSpec(service) ?? service.spec;
  return Mode.Replicated?.Replicas !== 0 && !hasSchedule(Labels);
}
