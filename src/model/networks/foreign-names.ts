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
  const uses = specs.flatMap((spec) =>
    networksOf(spec).flatMap(({ Target, Aliases = [] }) => Aliases.map((alias) => ({ spec, network: Target, alias }))),
  );
  const owners = Map.groupBy(
    uses.filter(({ spec, network, alias }) => !idle.has(`${spec.Name} ${network} ${alias}`)),
    ({ network, alias }) => `${network} ${alias}`,
  );
  const ownersOn = (network: string, name: string) => owners.get(`${network} ${name}`) ?? [];
  // Only a name that two stacks have can mislead, on a network where they meet. Leaving out the
  // rest keeps the work from growing with the square of a stack.
  const contested = [...Map.groupBy(uses, ({ alias }) => alias).values()]
    .filter((all) => listStacks(all).length > 1)
    .flat();
  const named = new Set(contested.map(({ spec }) => spec));
  const byStack = Map.groupBy(
    specs.filter((spec) => named.has(spec)),
    (spec) => stackOf(spec) ?? '',
  );
  const stacksOn = new Map(
    [...Map.groupBy(uses, ({ network }) => network)].map(([network, all]) => [network, listStacks(all)]),
  );
  return askers.flatMap((asker) => {
    const networks = networksOf(asker).map(({ Target }) => Target);
    if (!networks.some((one) => stacksOn.get(one)?.some((stack) => stack !== stackOf(asker)))) return [];
    const siblings = (byStack.get(stackOf(asker) ?? '') ?? []).filter((other) => other !== asker);
    return (stackOf(asker) === undefined ? [] : siblings).flatMap((meant) => {
      const shared = networksOf(meant).filter(({ Target }) => networks.includes(Target));
      return [...new Set(shared.flatMap(({ Aliases = [] }) => Aliases))].flatMap((name) => {
        const network = networks.find((one) => ownersOn(one, name).length > 0) ?? '';
        const reached = ownersOn(network, name).find(({ spec }) => stackOf(spec) !== stackOf(asker))?.spec;
        if (reached === undefined || usesFullName(asker, meant)) return [];
        return { asker: asker.Name, name, meant: meant.Name, reached: reached.Name, network };
      });
    });
  });
}

function listStacks(uses: readonly { readonly spec: ServiceSpec }[]): readonly (string | undefined)[] {
  return [...new Set(uses.map(({ spec }) => stackOf(spec)))];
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
