import { clusterRoutes, servedCertificate } from '../model/routes/routing.ts';
import type { ClusterView } from '../model/view.ts';
import { gauge, type Sample } from './text.ts';

export function certificateMetrics(view: ClusterView, now: number): string {
  const byHost = new Map<string, Sample>();
  for (const { route } of clusterRoutes(view)) {
    const leftMs = (servedCertificate(view, route)?.notAfter ?? now) - now;
    if (route.tls !== 'off') byHost.set(route.host, [{ host: route.host }, leftMs / 1e3]);
  }
  return gauge(
    'tscluster_route_certificate_expiry_seconds',
    'Time until the certificate of the host expires. 0 while it has none.',
    [...byHost.values()],
  );
}
