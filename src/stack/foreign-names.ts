/** Finds the names of a stack that a shared network leads to another stack. Pure. */

import type { IdleAlias } from '../model/aliases.ts';
import { stackLabel } from '../model/service-labels.ts';
import type { ServiceSpec } from '../model/spec.ts';

export interface ForeignName {
  readonly asker: ServiceSpec;
  readonly name: string;
  /** The service of the asker's stack that has the name. */
  readonly meant: ServiceSpec;
  readonly reached: ServiceSpec;
  readonly network: string;
}

/**
 * Those in which `stack` has a part. `specs`: all services, with the same word for a network in
 * each. As in DNS, the first of the asker's networks that has a name decides.
 */
export function foreignNames(
  stack: string,
  specs: readonly ServiceSpec[],
  idleAliases: readonly IdleAlias[] = [],
): readonly ForeignName[] {
  const idle = new Set(idleAliases.map(({ serviceName, networkId, alias }) => `${serviceName} ${networkId} ${alias}`));
  const owners = new Map<string, ServiceSpec[]>();
  for (const spec of specs)
    for (const { Target, Aliases = [] } of networksOf(spec))
      for (const alias of Aliases.filter((one) => !idle.has(`${spec.Name} ${Target} ${one}`)))
        owners.set(`${Target} ${alias}`, [...(owners.get(`${Target} ${alias}`) ?? []), spec]);
  const ownersOn = (network: string, name: string) => owners.get(`${network} ${name}`) ?? [];
  return specs.flatMap((asker) => {
    const networks = networksOf(asker).map(({ Target }) => Target);
    const siblings = specs.filter((other) => other !== asker && stackOf(other) === stackOf(asker));
    return (stackOf(asker) === undefined ? [] : siblings).flatMap((meant) => {
      const shared = networksOf(meant).filter(({ Target }) => networks.includes(Target));
      return [...new Set(shared.flatMap(({ Aliases = [] }) => Aliases))].flatMap((name) => {
        const network = networks.find((one) => ownersOn(one, name).length > 0) ?? '';
        const reached = ownersOn(network, name).find((other) => stackOf(other) !== stackOf(asker));
        if (reached === undefined || ![asker, reached].some((spec) => stackOf(spec) === stack)) return [];
        return usesFullName(asker, meant) ? [] : { asker, name, meant, reached, network };
      });
    });
  });
}

function usesFullName({ TaskTemplate: { ContainerSpec } }: ServiceSpec, { Name }: ServiceSpec): boolean {
  const { Env = [], Command = [], Args = [] } = ContainerSpec;
  return [...Env, ...Command, ...Args].some((text) => text.split(/[^\w-]+/).includes(Name));
}

function networksOf({ TaskTemplate }: ServiceSpec): NonNullable<ServiceSpec['TaskTemplate']['Networks']> {
  return TaskTemplate.Networks ?? [];
}

function stackOf({ Labels }: ServiceSpec): string | undefined {
  return Labels[stackLabel];
}
