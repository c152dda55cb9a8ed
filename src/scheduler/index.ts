/**
 * The scheduler: it chooses a node for each task, or says why none fits. Its caller
 * (`manager/placement`) feeds it change events, so its work grows with the tasks that need a node,
 * not with nodes × tasks.
 *
 * Pure: equal input gives equal output. It never writes to the store.
 */
export { ClusterIndex } from './cluster-index.ts';
export { explainService, explainTask } from './explain.ts';
export type { FilterName } from './filters.ts';
export { filtersFor, firstRefusal, hasRoom } from './filters.ts';
export type { Proposal } from './forecast.ts';
export { forecast } from './forecast.ts';
export { failuresFaulty, failureWindowMs, groupKey, isReady, NodeInfo } from './node-info.ts';
export type { Refusals } from './refusal-text.ts';
export { explanation } from './refusal-text.ts';
export type { Confirmation, GroupResult, Placement } from './schedule.ts';
export { confirmGroup, scheduleGroup } from './schedule.ts';
export { comesFirst } from './start-order.ts';
export type { Waiting } from './volume-affinity.ts';
export { sendHome } from './volume-affinity.ts';
