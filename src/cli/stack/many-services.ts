/** Writes many services with few requests. */

import { ConnectionError } from '../../client/errors.ts';
import { isKind } from '../../lib/errors.ts';

/** The leader writes this many services well within the time limit of a follower's call. */
const servicesPerRequest = 50;

/** Cuts the services into the groups that share a request. */
export function groupForRequests<T>(services: readonly T[]): readonly (readonly T[])[] {
  return [...Map.groupBy(services, (_, at) => Math.floor(at / servicesPerRequest)).values()];
}

/**
 * Sends the request for a group. Undefined: the caller has to ask for each service, because there
 * is only one, or the leader has refused one, which its own request names. Throws if the answer was
 * lost.
 */
export async function tryTogether<T>(
  ids: readonly string[],
  send: (ids: readonly string[]) => Promise<T>,
): Promise<T | undefined> {
  if (ids.length < 2) return undefined;
  return send(ids).catch((error: unknown) => {
    if (error instanceof ConnectionError || isKind(error, 'deadline')) throw error;
    return undefined;
  });
}
