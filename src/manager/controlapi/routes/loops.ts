/** Finds redirects that lead back to their own route. Pure. */
import { invalid } from '../../../lib/errors.ts';
import { splitRedirect } from '../../../model/routes/redirect.ts';
import { type Route, routeAddress } from '../../../model/routes/route.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import type { ServiceSpec } from '../../../model/spec.ts';

/**
 * Refuses a redirect whose own route would get the redirected request. Only the service's own
 * routes count, so that no change of another service can close the loop. Errors: `invalid`.
 */
export function refuseRedirectLoops(spec: ServiceSpec): void {
  const routes = routesOf(spec);
  for (const route of routes) {
    const target = findOwnPath(route);
    if (target === undefined) continue;
    const matches = ({ host, path }: Route): boolean => host === route.host && `${target}/`.startsWith(`${path}/`);
    if (!matches(route) || routes.some((other) => matches(other) && other.path.length > route.path.length)) continue;
    throw invalid(
      `route ${routeAddress(route)} would redirect to itself, since it gets the requests for ${route.redirect} too: choose another target, or give this service a route for the target`,
    );
  }
}

/** Returns the path to which a route redirects, if that is on its own host. */
function findOwnPath({ host, redirect }: Route): string | undefined {
  const target = redirect === undefined ? undefined : splitRedirect(redirect);
  if (target?.host !== host) return undefined;
  if (target.url === undefined) return target.path;
  const { port, pathname } = new URL(target.url);
  return port === '' ? pathname : undefined;
}
