/** Whether a rollback starts first, and what to tell its user if it cannot. Pure. */

import { defaultUpdateConfig } from '../model/defaults.ts';
import type { Forecast } from '../model/messages/explain.ts';
import type { Service, UpdateOrder } from '../model/objects.ts';
import { mustRunAlone, stopsAll } from '../model/releases/interruption.ts';
import { inheritsStartFirst, readRollbackConfig } from '../model/releases/update-order.ts';
import { listRoutedPorts } from '../model/routes/routing.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { keepsVolumes } from '../model/volumes/kept.ts';
import { isServingOn } from '../tasks/serving.ts';
import { forecast } from './forecast.ts';

interface RollbackOrder {
  /** Absent: the spec's `RollbackConfig` decides, or its default. */
  readonly order?: UpdateOrder;
  readonly warning?: string;
}

/**
 * Chooses the order of a rollback. Without room for start-first, the rollback stops first, because
 * waiting for room would leave the bad release running.
 */
export function chooseRollbackOrder(
  view: ClusterView,
  service: Service,
  spec: ServiceSpec,
  now: number,
): RollbackOrder {
  if (keepsVolumes({ ...service, spec })) return {};
  const inherits = inheritsStartFirst(service.spec, spec);
  const isSite = [service.spec, spec].every((one) => listRoutedPorts(one).length > 0);
  if (!inherits && (!isSite || mustRunAlone(spec))) return {};
  const predict = (Order: UpdateOrder) =>
    forecast(view, { service, now, spec: { ...spec, UpdateConfig: { ...defaultUpdateConfig, Order } } });
  const stopFirst = predict('stop-first');
  if (inherits && countUnplaced(predict('start-first')) <= countUnplaced(stopFirst)) return { order: 'start-first' };
  const serves = [...view.tasksOfService(service.id)].some((task) => isServingOn(task, view.get('node', task.nodeId)));
  if (!isSite || !serves || !stopsAll(readRollbackConfig(spec), stopFirst)) return {};
  const key = spec.RollbackConfig === undefined ? 'update_config' : 'rollback_config';
  const more = inherits
    ? ', because no node has room for both'
    : `. To keep it up in later rollbacks, write deploy: { ${key}: { order: start-first } }`;
  return { warning: `${spec.Name}: its site is down from the stop of this release until the earlier one runs${more}` };
}

function countUnplaced({ Created }: Forecast): number {
  return Created.filter(({ NodeID }) => NodeID === '').length;
}
