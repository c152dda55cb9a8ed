/** The order in which a stack stops. Pure. */
import { ownLabels } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';

/**
 * Groups the names of the services that have to stop early, in the order of stopping: dependants
 * come before their dependencies. A service is in no group if it depends on none of `specs`, or if
 * a circle of dependencies leaves its order open.
 */
export function groupDependants(specs: readonly ServiceSpec[]): readonly (readonly string[])[] {
  const left = new Map(
    specs.map(({ Name, Labels }) => [Name, ownLabels.dependsOn.read(Labels).map(({ name }) => name)]),
  );
  const groups: (readonly string[])[] = [];
  for (;;) {
    const needed = new Set([...left.values()].flat());
    const group = [...left].flatMap(([name, needs]) =>
      !needed.has(name) && needs.some((one) => left.has(one)) ? name : [],
    );
    if (group.length === 0) return groups;
    for (const name of group) left.delete(name);
    groups.push(group);
  }
}
