/** Checks that the cluster can order the certificates of its wildcards. */

import { invalid } from '../../../lib/errors.ts';
import type { Service } from '../../../model/objects.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import { challengePort, isOrderedWildcard } from '../../../model/routes/wildcard.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { hostIpOf, portKey, publishMode } from '../../../model/values/ports.ts';
import type { ClusterView } from '../../../model/view.ts';

/**
 * Refuses a write that newly brings a wildcard together with a published port 53, which would take
 * the CA's queries from the proxies.
 */
export function checkWildcards(view: ClusterView, spec: ServiceSpec, before?: Service): void {
  const known = listWildcards(before?.spec);
  const added = listWildcards(spec).find((host) => !known.includes(host));
  const isPortNew = findChallengePort(spec) !== undefined && findChallengePort(before?.spec) === undefined;
  if (added === undefined && !isPortNew) return;
  const others = [...view.list('service')].filter(({ id }) => id !== before?.id).map((other) => other.spec);
  for (const other of [spec, ...others]) {
    refuseConflict(added, spec, other);
    if (isPortNew) refuseConflict(listWildcards(other)[0], other, spec);
  }
}

function refuseConflict(host: string | undefined, routed: ServiceSpec, publishing: ServiceSpec): void {
  const port = findChallengePort(publishing);
  if (host === undefined || port === undefined) return;
  throw invalid(
    `route ${host} of service ${routed.Name} needs port ${challengePort} for its certificate, and service ${publishing.Name} publishes ${port} on every address: publish it on one private address, or give the route "certificate" or "tls: internal"`,
  );
}

function listWildcards(spec: ServiceSpec | undefined): readonly string[] {
  return (spec === undefined ? [] : routesOf(spec)).filter(isOrderedWildcard).map(({ host }) => host);
}

/**
 * Finds a port 53 that is published on every address of every node. Any other may leave the proxies
 * theirs, and a proxy node reports it otherwise.
 */
function findChallengePort(spec: ServiceSpec | undefined): string | undefined {
  const port = spec?.EndpointSpec?.Ports?.find(
    (one) =>
      one.PublishedPort === challengePort && publishMode(one) === 'ingress' && hostIpOf(one.HostIP) === undefined,
  );
  return port && portKey(port, challengePort);
}
