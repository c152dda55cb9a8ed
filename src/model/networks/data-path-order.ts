/** Which nodes have carried out an order to change the data path. Pure. */

import type { Node } from '../objects.ts';
import type { ClusterView } from '../view.ts';
import { type DataPathOrder, dataPathOf, type TunnelReport, usesTunnel } from './data-path.ts';

/**
 * Lists the nodes that take part in the data path. A node that has never connected has no address,
 * and carries no traffic.
 */
export function membersOf(view: ClusterView): readonly Node[] {
  return [...view.list('node')].filter(({ description, status }) => description !== undefined && status.addr !== '');
}

export function hasCarriedOut({ tunnel }: Node, { step, turn }: DataPathOrder): boolean {
  return tunnel?.turn === turn && tunnel.step === step;
}

/**
 * Returns the order that keeps a restored cluster encrypted, if this node was told to encrypt after
 * the backup was made. Returns undefined if the stored order holds. The cluster believes a node
 * only in favour of encryption, and only until the node's first report.
 */
export function findEncryptionToRestore(
  view: ClusterView,
  nodeId: string,
  reached: Pick<TunnelReport, 'step' | 'turn'>,
): DataPathOrder | undefined {
  if (view.get('node', nodeId)?.isUnreported !== true || !usesTunnel(reached)) return undefined;
  const order = dataPathOf(view.cluster());
  if (usesTunnel(order) && (order.wanted === 'encrypted' || reached.turn <= order.turn)) return undefined;
  return reached.turn < order.turn ? undefined : { step: reached.step, wanted: 'encrypted', turn: reached.turn + 1 };
}

/**
 * Lists the nodes that have not carried out the order, or that miss the test packets of another
 * node.
 */
export function lateNodes(view: ClusterView, order: DataPathOrder): readonly Node[] {
  return membersOf(view).filter((node) => !hasCarriedOut(node, order) || node.tunnel?.unheard !== undefined);
}
