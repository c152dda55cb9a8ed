/**
 * Finds the names within a stack that, because of a shared network, resolve to a service of another
 * stack. Pure.
 */

import { stackLabel } from '../services/labels.ts';
import type { ServiceSpec } from '../spec.ts';
import type { IdleAlias } from './aliases.ts';

/**
 * A name that leads `asker` to `reached` in place of `meant`. All three are full names of services.
 */
export interface ForeignName {
  readonly asker: string;
  readonly name: string;
  /** The service of the asker's stack that has the name. */
  readonly meant: string;
  readonly reached: string;
  readonly network: string;
}

/**
 * Lists the foreign names that the `askers` would meet. `specs` has all services, which must all
 * refer to a network in the same way. As in DNS, the first of the asker's networks that has a name
 * decides.
 */
export function listForeignNames(
  askers: readonly ServiceSpec[],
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
  return askers.flatMap((asker) => {
    const networks = networksOf(asker).map(({ Target }) => Target);
    const siblings = specs.filter((other) => other !== asker && stackOf(other) === stackOf(asker));
    return (stackOf(asker) === undefined ? [] : siblings).flatMap((meant) => {
      const shared = networksOf(meant).filter(({ Target }) => networks.includes(Target));
      return [...new Set(shared.flatMap(({ Aliases = [] }) => Aliases))].flatMap((name) => {
        const network = networks.find((one) => ownersOn(one, name).length > 0) ?? '';
        const reached = ownersOn(network, name).find((other) => stackOf(other) !== stackOf(asker));
        if (reached === undefined || usesFullName(asker, meant)) return [];
        return { asker: asker.Name, name, meant: meant.Name, reached: reached.Name, network };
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
