/** Which services a service waits for, by their labels. Pure. */
import { hasSchedule } from '../../model/job.ts';
import type { Service } from '../../model/objects.ts';
import { ownLabels, type StartCondition } from '../../model/service-labels.ts';
import type { ClusterView } from '../../model/view.ts';

export interface Dependency {
  readonly service: Service;
  readonly condition: StartCondition;
}

const conditionWords: Readonly<Record<StartCondition, string>> = {
  service_started: 'start',
  service_healthy: 'be healthy',
  service_completed_successfully: 'complete',
};

export function describeDependency({ service, condition }: Dependency): string {
  return `service ${service.spec.Name} has to ${conditionWords[condition]} first`;
}

export function mustComplete({ condition }: Pick<Dependency, 'condition'>): boolean {
  return condition === 'service_completed_successfully';
}

/**
 * Lists the dependencies that can be met. Labels by hand may form a circle, whose members would
 * wait for ever. Its other conditions give way before a migration does.
 */
export function listDependencies(view: ClusterView, { spec }: Service): readonly Dependency[] {
  return ownLabels.dependsOn.read(spec.Labels).flatMap(({ name, condition }) => {
    const service = view.serviceByName(name);
    if (service === undefined || !wantsTasks(service)) return [];
    return collectUpstream(view, name, mustComplete({ condition })).has(spec.Name) ? [] : { service, condition };
  });
}

/** Collects `first` and the names of all that it depends on, also by way of others. */
export function collectUpstream(view: ClusterView, first: string, onlyMigrations = false): ReadonlySet<string> {
  const names = new Set([first]);
  // The loop also visits the names that it adds.
  for (const name of names) {
    for (const next of ownLabels.dependsOn.read(view.serviceByName(name)?.spec.Labels))
      if (!onlyMigrations || mustComplete(next)) names.add(next.name);
  }
  return names;
}

function wantsTasks({ spec: { Mode, Labels } }: Service): boolean {
  return Mode.Replicated?.Replicas !== 0 && !hasSchedule(Labels);
}
