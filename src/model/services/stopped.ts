/** `service stop` and `start`. Neither changes the spec or makes a revision. Pure. */
import type { Service } from '../objects.ts';

export const verbs = ['restart', 'stop', 'start'] as const;
export type Verb = (typeof verbs)[number];

export function isStopped(service: Pick<Service, 'stopped'>): boolean {
  return service.stopped === true;
}

/**
 * Returns the service as stopped. Stopping ends any update, because every task after the next start
 * has the service's current spec.
 */
export function stopped({
  meta: _,
  updateStatus: __,
  updateProgress: ___,
  ...service
}: Service): Omit<Service, 'meta'> {
  return { ...service, stopped: true };
}

export function started(service: Service, now: number): Omit<Service, 'meta'> {
  const { stopped: _, ...draft } = stopped(service);
  const specVersion = service.specVersion + 1;
  return { ...draft, specVersion, startVersion: specVersion, startedAt: now };
}
