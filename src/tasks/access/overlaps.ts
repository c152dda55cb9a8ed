/** What the maker of a limited access should hear at once, and not from a later deploy. Pure. */
import { isGranted, type LimitedAccess, owns, ownsName } from '../../model/access.ts';
import { clusterRoutes } from '../../model/routing.ts';
import type { ClusterView } from '../../model/view.ts';
import { explainClosure, listLimited } from './closure.ts';

export function warnOfLimit(view: ClusterView, access: LimitedAccess, now: number): readonly string[] {
  const { name, limit } = access;
  const sites = clusterRoutes(view)
    .filter(({ service, route }) => !owns(limit, service.spec) && isGranted(limit, `domain=${route.host}`))
    .map(({ service, route }) => `access "${name}" may take paths of ${route.host}, which ${service.spec.Name} serves`);
  const loans = listLimited(view, now).flatMap((other) => [
    ...warnOfLoans(access, other),
    ...warnOfLoans(other, access),
  ]);
  return [...explainClosure(view, access, now), ...new Set(sites), ...loans];
}

/** Warns of the grants that the guard will refuse, because their use would close the owner. */
function warnOfLoans(user: LimitedAccess, owner: LimitedAccess): readonly string[] {
  if (user.limit.stacks.every((stack) => owner.limit.stacks.includes(stack))) return [];
  return user.limit.grants
    .filter((grant) => ownsName(owner.limit, /^(?:secret|route-secret|config|volume)=(.*)/.exec(grant)?.[1] ?? ''))
    .map(
      (grant) =>
        `access "${user.name}" cannot use ${grant} without closing access "${owner.name}", which may change it: give "${owner.name}" the stacks of both, or remove it`,
    );
}
