/**
 * Decides which aliases of a service other stacks see. On a shared network, an alias could
 * otherwise take any name away from their services. Pure.
 */
import type { Service } from '../services/service.ts';

type Aliased = Pick<Service, 'spec' | 'admittedAliases'>;

/** Lists the aliases that every task on the network sees. */
export function listAliases({ spec, admittedAliases }: Aliased, networkId: string): readonly string[] {
  return (spec.TaskTemplate.Networks ?? [])
    .flatMap(({ Target, Aliases = [] }) => (Target === networkId ? Aliases : []))
    .filter((alias) => admittedAliases?.[networkId]?.includes(alias) ?? true);
}

/** Lists the other aliases of the spec on the network, which only the service's stack sees. */
export function listPrivateAliases(service: Aliased, networkId: string): readonly string[] {
  if (service.admittedAliases?.[networkId] === undefined) return [];
  const admitted = listAliases(service, networkId);
  return listAliases({ spec: service.spec }, networkId).filter((alias) => !admitted.includes(alias));
}

/** Warns of the aliases that are private on all of the service's networks. */
export function warnOfPrivateAliases(service: Aliased | undefined): readonly string[] {
  if (service?.admittedAliases === undefined) return [];
  const { Name, TaskTemplate } = service.spec;
  const { Networks = [] } = TaskTemplate;
  const admitted = Networks.flatMap(({ Target }) => listAliases(service, Target));
  const hidden = Networks.flatMap(({ Aliases = [] }) => Aliases).filter((alias) => !admitted.includes(alias));
  return [...new Set(hidden)].map(
    (alias) =>
      `the name "${alias}" leads to ${Name} only within its stack, because a limited access adds no name to another stack's network: in other stacks, use ${Name}. Or, with full access, take it off that network and add it again`,
  );
}

/** Admits the aliases that an update adds. The guard undoes that for a limited access. */
export function admitNewAliases<T extends Aliased>(draft: T, before: Aliased): T {
  if (draft.admittedAliases === undefined) return draft;
  const entries = Object.entries(draft.admittedAliases).map(([networkId, admitted]) => {
    const written = listAliases({ spec: before.spec }, networkId);
    const added = listAliases({ spec: draft.spec }, networkId).filter((alias) => !written.includes(alias));
    return [networkId, [...new Set([...admitted, ...added])]];
  });
  return { ...draft, admittedAliases: Object.fromEntries(entries) };
}
