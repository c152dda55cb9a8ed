/**
 * Lists what the guard would refuse of a whole stack, so that a user learns of all refusals at
 * once. Pure.
 */
import { hasStack, type Named, owns } from '../model/access.ts';
import type { AccessRefusal } from '../model/messages/api-access.ts';
import type { PlanRequest } from '../model/messages/control.ts';
import { imageIn } from '../model/releases/image-pin.ts';
import { keepOwnSocket, settleNewSocket } from '../model/services/docker-socket.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { listSuspendingNeeds } from './causes.ts';
import {
  listObjectNeeds,
  listServiceNeeds,
  type Need,
  needGrant,
  needImage,
  needOwnership,
  type ObjectKind,
} from './needs.ts';
import { type Caller, describeRefusal } from './remedies.ts';

/**
 * Lists the refusals for all objects of a plan. `built` has the names of the services whose images
 * the client is about to push.
 */
export function listRefusals(
  caller: Caller,
  plan: PlanRequest,
  built: readonly string[] = [],
): readonly AccessRefusal[] {
  const { view, access, now } = caller;
  const { limit } = access;
  const refuse = (Kind: string, Name: string, needs: readonly Need[]): readonly AccessRefusal[] =>
    [...Map.groupBy(needs, ({ key }) => key)].map(([Key, some]) => ({
      Kind,
      Name,
      Key,
      Reason: describeRefusal(caller, some),
    }));
  const listNeeds = (spec: ServiceSpec): readonly Need[] => {
    const ownership = needOwnership(limit, spec);
    if (ownership.length > 0) return ownership;
    return [
      ...listWrittenNeeds(caller, spec),
      ...(built.includes(spec.Name) ? needImage(limit, imageIn(spec)) : []),
      ...listSuspendingNeeds(view, spec, now),
    ];
  };
  return [
    ...(plan.services ?? []).flatMap(({ spec }) => refuse('service', spec.Name, listNeeds(spec))),
    ...(['network', 'secret', 'config'] as const).flatMap((kind) =>
      (plan[`${kind}s`] ?? []).flatMap((spec) => refuse(kind, spec.Name, listPlannedNeeds(caller, kind, spec))),
    ),
  ];
}

/**
 * Lists the needs of the spec as the leader will store it. Only the managers know which socket a
 * new service gets, so the grant for either passes here, and the guard decides.
 */
function listWrittenNeeds({ view, access: { limit } }: Caller, spec: ServiceSpec): readonly Need[] {
  const present = view.serviceByName(spec.Name)?.spec;
  if (present !== undefined) return listServiceNeeds(view, limit, keepOwnSocket(spec, present));
  const asGiven = listServiceNeeds(view, limit, spec);
  const settled = settleNewSocket(spec, () => true);
  return asGiven.length === 0 || settled === spec ? asGiven : listServiceNeeds(view, limit, settled);
}

/**
 * Lists what a deploy needs for an object of its file. An object that full access has already
 * deployed for the stack only has to be usable: a network is never written again, and the guard
 * refuses new content.
 */
function listPlannedNeeds({ view, access: { limit } }: Caller, kind: ObjectKind, spec: Named): readonly Need[] {
  const stack = spec.Labels[stackLabel];
  const stored = view[`${kind}ByName`](spec.Name)?.spec;
  if (stored === undefined || !hasStack(limit, stack) || stored.Labels[stackLabel] !== stack)
    return listObjectNeeds(limit, kind, spec);
  if (!owns(limit, stored)) return needGrant(limit, `${kind}=${stored.Name}`, 'name');
  return kind === 'network' ? [] : listObjectNeeds(limit, kind, spec);
}
