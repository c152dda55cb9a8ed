/** Why a route does not work, or soon will not, in words. Pure. */

import { minuteText } from '../../lib/text.ts';
import type { ClusterView } from '../view.ts';
import { type Certificate, certificateId } from './certificate.ts';
import { type Route, routeAddress, tlsOf } from './route.ts';
import { clusterRoutes, type ServiceRoute } from './routing.ts';
import { routeSettings } from './settings.ts';
import { credentialsIn } from './users.ts';

/**
 * Caches the served routes of each view, because a listing of services looks them up for every
 * service.
 */
const served = new WeakMap<ClusterView, { version: number; byAddress: ReadonlyMap<string, ServiceRoute> }>();

function servedAt(view: ClusterView, address: string): ServiceRoute | undefined {
  if (served.get(view)?.version !== view.version) {
    const byAddress = new Map(clusterRoutes(view).map((one) => [routeAddress(one.route), one]));
    served.set(view, { version: view.version, byAddress });
  }
  return served.get(view)?.byAddress.get(address);
}

function recordOf(view: ClusterView, { tls, host }: Route): Certificate | undefined {
  return tls === 'off' ? undefined : view.get('certificate', certificateId(tls, host));
}

export function awaitsCertificate(view: ClusterView, route: Route): boolean {
  const { issued, error, origin } = recordOf(view, route) ?? {};
  if (route.tls === 'off' || error !== undefined) return false;
  return (
    issued === undefined ||
    (route.tls === 'auto' && origin !== routeSettings.acmeDirectory.read(view.cluster()?.spec.Labels))
  );
}

/**
 * Describes what is wrong with a route, if anything. `isUrgent` is false while a certificate with
 * enough time left serves.
 */
export function routeProblem(
  view: ClusterView,
  { service, route }: ServiceRoute,
): { readonly text: string; readonly isUrgent: boolean } | undefined {
  const unserved = whyUnserved(view, { service, route });
  if (unserved !== undefined)
    return { text: `route ${routeAddress(route)} of ${service.spec.Name} ${unserved}`, isUrgent: true };
  const { issued, isExpiring, error, unreached, retry } = recordOf(view, route) ?? {};
  const next = retry === undefined || retry.at === 0 ? '' : ` (next attempt at ${minuteText(retry.at)})`;
  const why = [unreached?.reason, error && error + next].filter(Boolean).join('; ');
  if (issued === undefined)
    return why === '' ? undefined : { text: `no certificate for ${route.host}: ${why}`, isUrgent: true };
  if (why === '' && !isExpiring) return undefined;
  const remedy =
    route.tls === 'own'
      ? `replace it with "tscluster secret update ${route.certificate} FILE"`
      : 'its renewal is under way';
  return {
    text: `the certificate of ${route.host} is valid until ${minuteText(issued.notAfter)} and has no successor: ${why || remedy}`,
    isUrgent: isExpiring === true || route.tls === 'own',
  };
}

function whyUnserved(view: ClusterView, { service, route }: ServiceRoute): string | undefined {
  const holder = servedAt(view, routeAddress(route));
  if (holder === undefined) return 'is not served: the cluster has too many routes';
  if (holder.service.id !== service.id) return `is not served: service ${holder.service.spec.Name} has that address`;
  if (tlsOf(holder.route) !== tlsOf(route))
    return `is served with "${tlsOf(holder.route)}", as an older service of that host asks`;
  if (route.auth === undefined || credentialsIn(view.secretByName(route.auth)) !== undefined) return undefined;
  return `lets nobody in: create the secret ${route.auth} with USER:PASSWORD`;
}
