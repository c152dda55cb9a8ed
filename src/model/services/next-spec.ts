/** Reads the write that waits beside a service (`Service.next`). Pure. */

import type { ServiceSpec } from '../spec.ts';
import type { ClusterView } from '../view.ts';
import type { Service } from './service.ts';

type WithNext = Pick<Service, 'next'>;

/** Whether the service has a write, or first tasks, whose turn may still come. */
export function isWaiting({ next }: WithNext): boolean {
  return next !== undefined && next.failure === undefined;
}

/** Returns the spec that the service may still get. A spec whose write has failed uses nothing. */
export function getWaitingSpec(service: WithNext): ServiceSpec | undefined {
  return isWaiting(service) ? service.next?.spec : undefined;
}

/** Lists the service's spec, and the one that waits. What either refers to must not be removed. */
export function listUsedSpecs(service: Pick<Service, 'spec' | 'next'>): readonly ServiceSpec[] {
  const waiting = getWaitingSpec(service);
  return waiting === undefined ? [service.spec] : [service.spec, waiting];
}

/** Whether the service is new, and may not start before its migrations have succeeded. */
export function isUnreleased({ next }: WithNext): boolean {
  return next !== undefined && next.spec === undefined && next.rotation === undefined;
}

/** Lists the services whose waiting spec has this secret, config or network id, or this volume. */
export function listWaitingUsers(view: Pick<ClusterView, 'servicesBy'>, key: string): readonly Service[] {
  return [...view.servicesBy('waiting', `uses:${key}`)];
}
