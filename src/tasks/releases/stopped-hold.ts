/**
 * A stopped service's hold ends when it would have ended had the service run. No task begins that
 * could end it, so it would otherwise collect the failures of months until the start. Pure.
 */
import type { Service } from '../../model/objects.ts';
import type { Hold } from '../../model/services/service.ts';
import { isStopped } from '../../model/services/stopped.ts';
import type { ClusterView } from '../../model/view.ts';
import { runsOnce } from './change.ts';
import { type Dependency, listAwaited } from './dependencies.ts';
import { getHold } from './hold.ts';
import { findReleaseWait, isInterrupted } from './order.ts';

/** Returns the service's hold, unless that is left only because the service is stopped. */
export function getOpenHold(view: ClusterView, service: Service, now: number): Hold | undefined {
  return isOutlived(view, service, now) ? undefined : getHold(view, service);
}

/**
 * Whether the service is stopped, and has a hold whose update would have begun by now. A job keeps
 * its hold, because its run is still due. `known` has the answers by service, since dependants
 * share their dependencies.
 */
export function isOutlived(
  view: ClusterView,
  service: Service,
  now: number,
  known = new Map<string, boolean>(),
): boolean {
  const { stopped, ...asIfOn } = service;
  if (stopped !== true || getHold(view, service) === undefined || runsOnce(view, service)) return false;
  // `findReleaseWait` waits for no stopped dependency, so two cases are checked here: the
  // dependency's own held code is still due, or one stop has interrupted both services, and the
  // dependency's update may be due.
  const isDue = ({ service: other, isOptional }: Dependency): boolean =>
    !isOptional &&
    ((isStopped(other) && isInterrupted(view, service)) ||
      (getHold(view, other) !== undefined && !isOutlived(view, other, now, known)));
  const answer =
    known.get(service.id) ??
    (findReleaseWait(view, asIfOn, now) === undefined && !listAwaited(view, service).some(isDue));
  known.set(service.id, answer);
  return answer;
}
