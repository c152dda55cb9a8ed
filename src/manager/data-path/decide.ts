/** The next step of a change of the data path. Pure. */
import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import {
  type DataPath,
  dataPathOf,
  isChanging,
  isTrial,
  nextOrder,
  otherMode,
} from '../../model/networks/data-path.ts';
import { hasCarriedOut, lateNodes } from '../../model/networks/data-path-order.ts';
import type { ClusterView } from '../../model/view.ts';
import { knownObstacles, refusalText, reportedObstacles, silences } from './obstacles.ts';

/**
 * Decides the next step of turning the tunnel on or off. Undefined: nothing changes now. Only a
 * trial is ever taken back. After the trial, traffic has begun to move, and each step waits for
 * every node: a node that is behind would be cut off by the next step.
 */
export function decideDataPath(view: ClusterView, isOverdue: boolean): DataPath | undefined {
  const order = dataPathOf(view.cluster());
  if (!isChanging(order)) return undefined;
  const late = lateNodes(view, order);
  // One refusal should name every node that needs work, not only the quickest.
  const haveAllReported = late.every((node) => hasCarriedOut(node, order));
  const obstacles = isTrial(order)
    ? [
        ...knownObstacles(view, order.wanted),
        ...(haveAllReported || isOverdue ? reportedObstacles(view, order) : []),
        ...(isOverdue ? silences(view, order, clusterNetworkOf(view.cluster()).dataPathPort) : []),
      ]
    : [];
  if (obstacles.length > 0) return { ...nextOrder(order, otherMode(order.wanted)), refusal: refusalText(obstacles) };
  return late.length === 0 ? nextOrder(order, order.wanted) : undefined;
}
