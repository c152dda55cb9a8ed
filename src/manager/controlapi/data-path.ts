import { ClusterError, invalid } from '../../lib/errors.ts';
import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import { checkTunnelPort, dataPathModes, dataPathOf, isChanging, nextOrder } from '../../model/networks/data-path.ts';
import { knownObstacles, refusalText } from '../data-path/obstacles.ts';
import type { Handler } from './context.ts';

/** Records the data path that the user wants. `manager/data-path` carries the change out. */
export const changeDataPath: Handler<'cluster.dataPath'> = ({ store }, { mode }) =>
  store.transact((tx) => {
    if (!dataPathModes.includes(mode)) throw invalid('the data path is "plain" or "encrypted"');
    const cluster = tx.cluster();
    if (cluster === undefined) throw new ClusterError('not_found', 'cluster not found');
    const order = dataPathOf(cluster);
    if (order.wanted === mode) return { turn: order.turn };
    if (isChanging(order))
      throw new ClusterError(
        'failed_precondition',
        `the data path is still becoming ${order.wanted}: wait for that with "tscluster update --data-path ${order.wanted}"`,
      );
    checkTunnelPort(clusterNetworkOf(cluster).dataPathPort);
    const obstacles = knownObstacles(tx, mode);
    if (obstacles.length > 0)
      throw new ClusterError('failed_precondition', `the data path stays ${order.wanted}:\n${refusalText(obstacles)}`);
    const dataPath = nextOrder(order, mode);
    tx.update('cluster', { ...cluster, dataPath });
    return { turn: dataPath.turn };
  });
