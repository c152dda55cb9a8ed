/** Which aliases of a service count. On a shared network, one can take any name from others. Pure. */
import type { Service } from './service.ts';

type Aliased = Pick<Service, 'spec' | 'admittedAliases'>;

export function listAliases({ spec, admittedAliases }: Aliased, networkId: string): readonly string[] {
  return (spec.TaskTemplate.Networks ?? [])
    .flatMap(({ Target, Aliases = [] }) => (Target === networkId ? Aliases : []))
    .filter((alias) => admittedAliases?.[networkId]?.includes(alias) ?? true);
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
