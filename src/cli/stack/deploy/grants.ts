/**
 * Tells the user of a limited access all that the access may not deploy, each item with its line in
 * the file.
 */
import type { Client } from '../../../client/index.ts';
import { ClusterError, toClusterError } from '../../../lib/errors.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { type LoadedStack, locatedRefusal, planBuilds, type StackPlan } from '../../../stack/index.ts';
import { withObstacles } from '../../../stack/obstacles.ts';
import { settleHostnames } from './hostnames.ts';

/**
 * Refuses what a limited access may not deploy. This check comes before the plan, because a limited
 * access does not see the objects of other stacks, and the plan would take them for missing.
 */
export async function checkGrants(
  client: Client,
  { stack, loaded, plan }: { readonly stack: string; readonly loaded: LoadedStack; readonly plan: StackPlan },
  builds: boolean,
): Promise<void> {
  const built = builds ? planBuilds(stack, loaded).flatMap(({ services }) => services) : [];
  const withoutData = (files: StackPlan['secrets']) => files.map((file) => ({ ...file, Data: '' }));
  const present = await client.services.list({ label: [`${stackLabel}=${stack}`] });
  // A hostname that the deploy adds needs its grant too.
  const services = settleHostnames(plan, present);
  const refusals = await client.access.check({
    Plan: {
      services: services.map(({ spec }) => ({ spec })),
      networks: plan.networks.map((network) => ({ ...network, IPAM: network.IPAM ?? {} })),
      secrets: withoutData(plan.secrets),
      configs: withoutData(plan.configs),
    },
    Built: plan.services.filter(({ key }) => built.includes(key)).map(({ spec }) => spec.Name),
  });
  // Every object of a foreign stack has the same reason.
  const distinct = refusals.filter((one) => refusals.find(({ Reason }) => Reason === one.Reason) === one);
  await withObstacles(async (refuse) => {
    for (const { Kind: kind, Name: name, Key, Reason: reason } of distinct) {
      const error = new ClusterError('permission_denied', reason, { details: { refused: { kind, name, reason } } });
      refuse(toClusterError(locatedRefusal(stack, loaded, error, Key === '' ? [] : [Key])));
    }
  });
}
