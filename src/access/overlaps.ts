/**
 * Warnings that the creator of a limited access should get at once, and not from a later deploy.
 * Pure.
 */
import { isGranted, type LimitedAccess, owns, ownsName, splitGrant } from '../model/access.ts';
import { clusterRoutes } from '../model/routes/routing.ts';
import { findImageOwner, listLimited } from './causes.ts';
import { describeGrant, givesRoot, reachesOtherStack } from './grants.ts';
import { type Caller } from './remedies.ts';
import { explainSuspension } from './suspension.ts';

/** Lists the warnings about an access's limit. `added` has the grants that are new. */
export function warnOfLimit(caller: Caller, added: readonly string[]): readonly string[] {
  const { view, access, now } = caller;
  const { name, limit } = access;
  const sites = clusterRoutes(view)
    .filter(({ service, route }) => !owns(limit, service.spec) && isGranted(limit, `domain=${route.host}`))
    .map(({ service, route }) => `access "${name}" may take paths of ${route.host}, which ${service.spec.Name} serves`);
  const loans = listLimited(view, now).flatMap((other) => [
    ...warnOfLoans(access, other),
    ...warnOfLoans(other, access),
  ]);
  return [
    ...added.flatMap((grant) => warnOfGrant(caller, grant)),
    ...explainSuspension(view, access, now),
    ...new Set(sites),
    ...loans,
  ];
}

/** Says what a grant gives, if that is root or something of another stack. */
function warnOfGrant({ view, access: { id, name, limit }, now }: Caller, grant: string): readonly string[] {
  // A domain gets no warning here, because the one about sites in `warnOfLimit` says more.
  if (splitGrant(grant).kind === 'domain') return [];
  const text = `with ${grant}, access "${name}" can ${describeGrant(view, limit, grant)}`;
  const owner = findImageOwner(view, grant, now);
  if (owner !== undefined && owner.id !== id) return [`${text}. That image belongs to access "${owner.name}"`];
  return givesRoot(grant) || reachesOtherStack(view, limit, grant) ? [text] : [];
}

/**
 * Warns of the grants of `user` that the guard will refuse, because using them would suspend the
 * access `owner`.
 */
function warnOfLoans(user: LimitedAccess, owner: LimitedAccess): readonly string[] {
  if (user.limit.stacks.every((stack) => owner.limit.stacks.includes(stack))) return [];
  return user.limit.grants
    .filter((grant) => ownsName(owner.limit, /^(?:secret|route-secret|config|volume)=(.*)/.exec(grant)?.[1] ?? ''))
    .map(
      (grant) =>
        `access "${user.name}" cannot use ${grant} without closing access "${owner.name}", which may change it: take that grant away, or give "${owner.name}" the stacks of both, with their secrets and data`,
    );
}
