/**
 * Decides which aliases of a service count. On a shared network, an alias could otherwise take any
 * name away from other services. Pure.
 */
import type { Service } from '../services/service.ts';

type Aliased = Pick<Service, 'spec' | 'admittedAliases'>;

/** An alias in a service's spec that does not count on this network. */
export interface IdleAlias {
  readonly serviceName: string;
  readonly networkId: string;
  readonly alias: string;
}

export function listAliases({ spec, admittedAliases }: Aliased, networkId: string): readonly string[] {
  return (spec.TaskTemplate.Networks ?? [])
    .flatMap(({ Target, Aliases = [] }) => (Target === networkId ? Aliases : []))
    .filter((alias) => admittedAliases?.[networkId]?.includes(alias) ?? true);
}

export function listIdleAliases(service: Aliased): readonly IdleAlias[] {
  const { spec, admittedAliases = {} } = service;
  return Object.keys(admittedAliases).flatMap((networkId) =>
    listAliases({ spec }, networkId)
      .filter((alias) => !listAliases(service, networkId).includes(alias))
      .map((alias) => ({ serviceName: spec.Name, networkId, alias })),
  );
}

/** Warns of the aliases that count on none of the service's networks. */
export function warnOfIdleAliases(service: Aliased | undefined): readonly string[] {
  if (service?.admittedAliases === undefined) return [];
  const { Name, TaskTemplate } = service.spec;
  const { Networks = [] } = TaskTemplate;
  const counted = Networks.flatMap(({ Target }) => listAliases(service, Target));
  const idle = new Set(Networks.flatMap(({ Aliases = [] }) => Aliases).filter((alias) => !counted.includes(alias)));
  return [...idle].map(
    (alias) =>
      `the name "${alias}" does not lead to ${Name}, because a limited access adds no name to another stack's network: use ${Name}, or a network of its own stack. Or, with full access, take it off that network and add it again`,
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
