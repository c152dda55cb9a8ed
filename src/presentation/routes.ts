/** A route's facts in words. Pure. */
import type { ApiRoute } from '../model/messages/routes.ts';
import { formatRate } from '../model/routes/route.ts';

export function certificateText({ TLS, Certificate, Pending, Problem }: ApiRoute, now: number): string {
  if (Certificate === undefined) return TLS === 'off' ? '' : Pending && Problem === undefined ? 'pending' : 'none';
  const { Issuer, ExpiresAt } = Certificate;
  return `${Issuer}, ${Date.parse(ExpiresAt) > now ? 'until' : 'expired on'} ${ExpiresAt.slice(0, 10)}`;
}

/** Formats the counts of a route's answers: `2xx=310 5xx=2`. */
export function answersText({ Answers }: ApiRoute): string {
  return Object.entries(Answers ?? {})
    .flatMap(([name, count]) => (count === 0 ? [] : `${name}=${count}`))
    .join(' ');
}

/**
 * Lists the problems of routes, each only once: the routes of a host share the problem of its
 * certificate.
 */
export function routeWarnings(routes: readonly ApiRoute[]): readonly string[] {
  return [...new Set(routes.flatMap(({ Problem }) => Problem ?? []))];
}

/** Names the DNS record of each wildcard, unless the wildcard's problem has it already. */
export function describeDnsRecords(routes: readonly ApiRoute[]): readonly string[] {
  const records = routes.flatMap(({ DnsRecord, Problem = '' }) =>
    DnsRecord === undefined || Problem.includes(DnsRecord) ? [] : DnsRecord,
  );
  return [...new Set(records)].map(
    (record) => `A wildcard's certificate depends on port 53 of the proxy nodes, and on the DNS record "${record}"`,
  );
}

export function describeAccess({ Protections, Rate }: ApiRoute): string {
  const access = Protections.join(', ') || 'open';
  return Rate === undefined ? access : `${access}, ${formatRate(Rate)}`;
}

export function targetText({ Port, Redirect, RedirectWaits }: ApiRoute): string {
  return RedirectWaits ? `${Redirect} (waits)` : (Redirect ?? `:${Port}`);
}

export function warnOfWaitingRedirects(routes: readonly ApiRoute[]): readonly string[] {
  return routes.filter(({ RedirectWaits }) => RedirectWaits).map(describeWaitingRedirect);
}

export function describeWaitingRedirect({ URL, Redirect }: ApiRoute): string {
  return `${URL} does not redirect yet, because ${Redirect} has no certificate. It serves the site meanwhile, and redirects by itself once the certificate is there`;
}

export function tasksText({ Redirect, RunningTasks, AcceptingTasks, DesiredTasks }: ApiRoute): string {
  return Redirect === undefined ? `${AcceptingTasks ?? RunningTasks}/${DesiredTasks}` : '';
}
