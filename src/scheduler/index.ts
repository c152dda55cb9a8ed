/**
 * The scheduler: it chooses a node for each task, or says why none fits. Its caller
 * (`manager/placement`) feeds it change events, so its work grows with the tasks that need a node,
 * not with nodes × tasks.
 *
 * Pure: equal input gives equal output. It never writes to the store.
 */
export { ClusterIndex } from './cluster-index.ts';
export { fitsElsewhere } from './elsewhere.ts';

export { filtersFor, firstRefusal, hasRoom } from './filters.ts';

export { forecast } from './forecast.ts';
export { forecastNodeRemoval, forecastNodeUpdate } from './node-forecast.ts';
export { failureWindowMs, groupKey, isReady, NodeInfo } from './node-info.ts';
export { crowding, planRebalance, whyStays } from './rebalance.ts';
export { explanation } from './refusal-text.ts';
export { chooseRollbackOrder } from './rollback-order.ts';
export { adviseOnShortage } from './room/advice.ts';
export { Bookings } from './room/bookings.ts';
export { inheritRoom, listOngoingTasks, needsRoom } from './room/former.ts';
export { getsRoomSoon, listStoppingTasks, needsPredecessorRoom } from './room/handover.ts';
export { findBond } from './room/only-node.ts';
export type { Placement } from './schedule.ts';
export { confirmGroup, scheduleGroup } from './schedule.ts';
export { dependencyWaitOf } from './start-order.ts';
export {
  adviseOnError,
  explainDataWait,
  explainError,
  explainOtherCopy,
  explainSharedHost,
  prepareAdvice,
} from './volumes/advice.ts';
export {
  decidePlacement,
  excludeMarkedNodes,
  placeByVolumes,
  waitForLock,
  warnOfDataLeftBehind,
} from './volumes/affinity.ts';
export { planBindMove } from './volumes/bind-move.ts';
export { adviseOnAbsentHosts } from './volumes/loss-advice.ts';
export type { MoveContext } from './volumes/move-plan.ts';
export {
  canTakeData,
  listArrivals,
  listIdleCopies,
  listTasksUsing,
  needsOtherNode,
  planLeaving,
  planMove,
} from './volumes/move-plan.ts';
export { adviseLoss, offerDeletion, offerVolumeMove } from './volumes/offers.ts';
export type { PlannedHomes } from './volumes/placement.ts';
export {
  chooseRestoreTarget,
  findLackOfRoom,
  findRestartRefusal,
  findRestoreRefusal,
} from './volumes/restore-target.ts';
export { planTaskMove } from './volumes/task-move.ts';
export { planVolumeMove } from './volumes/volume-move.ts';
