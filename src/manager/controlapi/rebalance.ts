import { ClusterError } from '../../lib/errors.ts';
import { isUnderWay, runAfter } from '../../model/cluster/rebalancing.ts';
import { lookup } from '../../model/lookup.ts';
import { planRebalance } from '../../scheduler/index.ts';
import type { Handler } from './context.ts';

/** Plans a rebalancing and stores the plan. The orchestrator makes the moves. */
export const rebalance: Handler<'task.rebalance'> = ({ store }, { services: names, dryRun }) =>
  store.transact((tx) => {
    const services = [
      ...new Set(names.length === 0 ? tx.list('service') : names.map((name) => lookup(tx, 'service', name))),
    ];
    const cluster = tx.cluster();
    if (isUnderWay(cluster?.rebalancing))
      throw new ClusterError('conflict', 'a rebalancing is under way: "tscluster rebalance" waits for its end');
    const plan = planRebalance(tx, { services, now: tx.now });
    if (dryRun || cluster === undefined || plan.Moves.length === 0) return plan;
    const rebalancing = runAfter(cluster.rebalancing, plan.Moves);
    tx.update('cluster', { ...cluster, rebalancing });
    return { ...plan, Number: rebalancing.Number };
  });
