/** Reads the stored verdict on a deploy for one of its services. Pure. */

import type { Service } from '../model/objects.ts';
import { findDeploy, findHistory, findPoint } from '../model/releases/deploys.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ClusterView } from '../model/view.ts';

/**
 * Says why the service has failed its stack's present deploy. Undefined: it has not, or it has got
 * another spec since.
 */
export function findStoredFailure(view: ClusterView, service: Service): string | undefined {
  const { spec, revision = 1 } = service;
  const history = findHistory([...view.servicesBy('history', spec.Labels[stackLabel] ?? '')]);
  if (history === undefined || findPoint(service, history.present)?.revision !== revision) return undefined;
  const { failures } = findDeploy(history, history.present)?.outcome ?? {};
  return failures?.find((one) => one.service === spec.Name && !one.isBlocked)?.message;
}
