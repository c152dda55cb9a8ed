/** What the guard would refuse of a whole stack, so that a user hears of all at once. Pure. */
import { groupBy } from '../../lib/group-by.ts';
import type { LimitedAccess } from '../../model/access.ts';
import { imageIn } from '../../model/image-pin.ts';
import type { AccessRefusal } from '../../model/messages/api-types.ts';
import type { PlanRequest } from '../../model/messages/control.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { describeRefusal, listObjectNeeds, listServiceNeeds, type Need, needImage, needOwnership } from './needs.ts';

/** `built`: the names of the services whose images the client is about to push. */
export function listRefusals(
  view: ClusterView,
  access: LimitedAccess,
  plan: PlanRequest,
  built: readonly string[] = [],
): readonly AccessRefusal[] {
  const { limit } = access;
  const refuse = (Kind: string, Name: string, needs: readonly Need[]): readonly AccessRefusal[] =>
    [...groupBy(needs, ({ key }) => key)].map(([Key, some]) => ({
      Kind,
      Name,
      Key,
      Reason: describeRefusal(access, some),
    }));
  const listNeeds = (spec: ServiceSpec): readonly Need[] => {
    const ownership = needOwnership(limit, spec);
    if (ownership.length > 0) return ownership;
    return [
      ...listServiceNeeds(view, limit, spec),
      ...(built.includes(spec.Name) ? needImage(limit, imageIn(spec)) : []),
    ];
  };
  return [
    ...(plan.services ?? []).flatMap(({ spec }) => refuse('service', spec.Name, listNeeds(spec))),
    ...(['network', 'secret', 'config'] as const).flatMap((kind) =>
      (plan[`${kind}s`] ?? []).flatMap((spec) => refuse(kind, spec.Name, listObjectNeeds(limit, kind, spec))),
    ),
  ];
}
