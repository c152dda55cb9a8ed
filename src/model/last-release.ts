/**
 * What this release stores only because 0.10.0 reads it. Delete this file when `oldestPeer` rises:
 * the compiler then names each use.
 */

import { hasRedirectPath } from './routes/redirect.ts';
import { hasRateOrPage } from './routes/route.ts';
import { routesOf } from './routes/routing.ts';
import { isOrderedWildcard } from './routes/wildcard.ts';
import { ownLabels } from './services/labels.ts';
import { listUsedSpecs } from './services/next-spec.ts';
import type { Change } from './view.ts';

/**
 * Lists the kinds in a change that 0.10.0 expects in `kinds` of the cluster. Its leader adds a
 * missing one at the next write that has it, and refuses that write while a new manager has not
 * described itself. So its restore of a backup with such a service could fail.
 */
export function listKindsForLastRelease({ table, object }: Change): readonly string[] {
  if (table !== 'service' || object === undefined) return [];
  const routes = listUsedSpecs(object).flatMap(routesOf);
  const isUsed = {
    'one-node label of services': ownLabels.oneNode.read(object.spec.Labels) === true,
    'ordered wildcards': routesOf(object.spec).some(isOrderedWildcard),
    'waiting updates': object.next !== undefined,
    'rate and error_page of routes': routes.some(hasRateOrPage),
    'redirects to a path or URL': routes.some(hasRedirectPath),
  };
  return Object.entries(isUsed).flatMap(([kind, has]) => (has ? kind : []));
}
