/** Checks and plans `task move --without-data` for a slot that waits for its binds. Pure. */

import { refused } from '../../lib/errors.ts';
import { lookup } from '../../model/lookup.ts';
import type { ControlRequest } from '../../model/messages/control.ts';
import { isOnNode } from '../../tasks/task.ts';
import { findStoredHome, listNeededSources, listRunningTasks } from '../../volumes/binds.ts';
import { isOutOfReach } from '../../volumes/claims.ts';
import { getConsumer } from '../../volumes/consumers.ts';
import { findDataWait } from '../../volumes/data-notes.ts';
import { findHomes } from '../../volumes/home.ts';
import { listLostVolumes } from '../../volumes/lost.ts';
import { refusalAt } from '../schedule.ts';
import type { MoveContext } from './move-plan.ts';
import { chooseNode, findCurrentTask, listLeavingTasks, type TaskMovePlan } from './task-move.ts';

/**
 * Returns the plan, or undefined if the request is about the slot's volumes. Errors: `not_found`,
 * `failed_precondition`.
 */
export function planBindMove(context: MoveContext, request: ControlRequest<'task.move'>): TaskMovePlan | undefined {
  const { view, index } = context;
  const task = request.withoutData ? findCurrentTask(view, request.task) : undefined;
  const consumer = task && listNeededSources(view, task).length > 0 ? getConsumer(view, task) : undefined;
  if (task === undefined || consumer === undefined) return undefined;
  const homes = findHomes(view, consumer);
  const lacksVolume =
    findDataWait(view, consumer) !== undefined ||
    listLostVolumes(view, consumer).length > 0 ||
    homes.some((home) => isOutOfReach(view, home));
  if (lacksVolume || (homes.length > 0 && request.node !== undefined)) return undefined;
  // The user may run the command after the node has returned, or another has had the files.
  const stays = listRunningTasks(view, task.serviceId).some(
    ({ leave, nodeId }) => leave === undefined && view.get('node', nodeId)?.spec.Availability !== 'drain',
  );
  if (stays && request.node === undefined)
    throw refused(`${consumer.slot} does not wait for its data: to leave the data all the same, add --node`);
  const own = index.get(findStoredHome(view, task.serviceName)?.nodeId ?? '');
  const usual = own !== undefined && !isOnNode(task) && !refusalAt(own, task) ? [own.node] : [...view.list('node')];
  const nodes = request.node === undefined ? usual : [lookup(view, 'node', request.node)];
  const target = homes[0]?.node ?? chooseNode(context, nodes, task);
  return { consumer, target, isRepeated: false, leaving: listLeavingTasks(view, consumer), switches: [], lost: [] };
}
