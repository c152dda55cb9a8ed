/** `service stop` and `start`. Neither changes the spec or makes a revision. Pure. */
import type { Service } from './objects.ts';

export function isStopped(service: Pick<Service, 'stopped'>): boolean {
  return service.stopped === true;
}
