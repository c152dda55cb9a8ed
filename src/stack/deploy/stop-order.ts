/** The order in which a stack stops. Pure. */
import { ownLabels } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';

/**
 * Groups the names of the services that stop before the rest, dependants first. The rest depend on
 * no other of them, or a circle of labels leaves their order open.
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
