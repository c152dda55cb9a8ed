/**
 * Volume affinity: a task is scheduled on the node that has its local volume, because anywhere else
 * it would get an empty one. Global tasks never move and need no affinity. Pure.
 */
import { replicasOf } from '../model/defaults.ts';
import type { Node, Task } from '../model/objects.ts';
import { failoverDelayMs, isSticky } from '../model/service-labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { displayName, hostnameOf } from '../tasks/name.ts';
import { definitionOf, isDefined, volumesOf } from '../tasks/volumes.ts';
import type { ClusterIndex } from './cluster-index.ts';
import type { FilterName } from './filters.ts';
import type { NodeInfo } from './node-info.ts';
import { reason } from './refusal-text.ts';
import { type Placement, placeAt, refusalAt } from './schedule.ts';

export interface Home {
  readonly node: Node;
  /** The name of the volume on that node. */
  readonly volume: string;
}

export interface Waiting {
  readonly task: Task;
  readonly err: string;
  /** End of the wait, in ms since the epoch. Infinity if no failover delay is running. */
  readonly until: number;
}

export interface Returned {
  readonly placed: readonly Placement[];
  readonly waiting: readonly Waiting[];
  /** Any node will do for these. */
  readonly free: readonly Task[];
}

export interface HomeContext {
  readonly view: ClusterView;
  readonly index: ClusterIndex;
  readonly now: number;
  /** Absent: the service was removed. */
  readonly spec: ServiceSpec | undefined;
}

/** `tasks` share service and spec version. */
export function sendHome(tasks: readonly Task[], context: HomeContext): Returned {
  const [sample] = tasks;
  if (sample === undefined || !mayHaveData(sample)) return { placed: [], waiting: [], free: tasks };
  const placed: Placement[] = [];
  const waiting: Waiting[] = [];
  const free: Task[] = [];
  for (const task of tasks) {
    const home = homeOf(task, context);
    const info = home && context.index.get(home.node.id);
    if (home === undefined || info === undefined) {
      free.push(task);
      continue;
    }
    const refusal = placeAt(info, task);
    const until = refusal && waitsUntil(task, info, refusal);
    if (refusal === undefined) placed.push({ task, nodeId: home.node.id, generic: info.assignedTo(task.id) });
    else if (until === undefined || until <= context.now) free.push(task);
    else waiting.push({ task, until, err: waitText(home, refusal) + (isBlockedByOldTask(task, info) ? advice : '') });
  }
  return { placed, waiting, free };
}

const advice = ': the old task must stop first, so update with --force --update-order stop-first';

/** For a task that does not fit: whether only the task that it replaces is in its way. */
function isBlockedByOldTask(task: Task, info: NodeInfo): boolean {
  return task.handover === 'start-first' && refusalAt(info, { ...task, handover: 'stop-first' }) === undefined;
}

function waitText({ node, volume }: Home, refusal: FilterName): string {
  return `waiting for node ${hostnameOf(node)}, which has its volume "${volume}" (${reason(refusal, 1)})`;
}

function mayHaveData(task: Task): boolean {
  const { Mounts: mounts = [] } = task.spec.ContainerSpec;
  return task.pinned !== true && isSticky(task.serviceLabels) && mounts.some(({ Type }) => Type === 'volume');
}

/** The node of the task's first existing local volume. Undefined: the task has no data yet. */
export function homeOf(task: Task, context: Pick<HomeContext, 'view' | 'spec'>): Home | undefined {
  for (const volume of localVolumes(task, context.view)) {
    const last = lastNodeOfSlot(task, volume, context.view);
    const node = context.view.get('node', last ?? '') ?? keeperOf(task, volume, context);
    if (node !== undefined) return { node, volume };
  }
  return undefined;
}

/** The warning for a task that is assigned to `nodeId` although its data is on another node. */
export function dataWarningAt(nodeId: string, task: Task, view: ClusterView): string | undefined {
  for (const volume of localVolumes(task, view)) {
    const spec = view.get('service', task.serviceId)?.spec;
    const last = lastNodeOfSlot(task, volume, view) ?? keeperOf(task, volume, { view, spec })?.id;
    if (last === undefined || last === nodeId) continue;
    const node = view.get('node', last);
    const where = node === undefined ? 'a removed node' : `node ${hostnameOf(node)}`;
    return `moved without its data: volume "${volume}" was last used on ${where}`;
  }
  return undefined;
}

/** The names of the volumes that tie the task to a node. */
function localVolumes(task: Task, view: ClusterView): readonly string[] {
  if (!mayHaveData(task)) return [];
  return volumesOf(task, undefined)
    .filter(({ name, mount }) => !isDefined(mount) && !isRemote(view, name))
    .map(({ name }) => name);
}

/** Whether the volume has a driver or mount options, and so is not tied to a node. */
function isRemote(view: ClusterView, name: string): boolean {
  const definition = definitionOf(view, name);
  return definition !== undefined && (definition.driver !== 'local' || Object.keys(definition.options).length > 0);
}

/** Takes precedence over the nodes' volume reports, which may lag behind the slot's history. */
function lastNodeOfSlot({ id, serviceId, slot }: Task, name: string, view: ClusterView): string | undefined {
  const earlier = view
    .tasksOfSlot(serviceId, slot)
    .filter((other) => other.id !== id && other.runningSince !== undefined);
  const last = earlier.findLast((other) => volumesOf(other, undefined).some((volume) => volume.name === name));
  return last?.nodeId;
}

/**
 * If several nodes have a volume of this name, the one that the slot used last wins. A single
 * replica also takes another service's volume.
 */
function keeperOf(task: Task, name: string, { view, spec }: Pick<HomeContext, 'view' | 'spec'>): Node | undefined {
  const own = displayName(task, undefined);
  const isSingle = spec?.Mode.Replicated !== undefined && replicasOf(spec) === 1;
  let keeper: { readonly node: Node; readonly usedAt: number } | undefined;
  for (const node of view.nodesWithVolume(name)) {
    const volume = node.volumes?.find((one) => one.name === name);
    if (volume === undefined || (volume.usedBy !== own && !isSingle)) continue;
    if (keeper === undefined || volume.usedAt > keeper.usedAt) keeper = { node, usedAt: volume.usedAt };
  }
  return keeper?.node;
}

/** Filters whose refusal is usually temporary. */
const passing: readonly FilterName[] = ['ready', 'resources', 'hostPort'];

/** The shortest wait for a node that is up but full. Tasks that stop often make room soon. */
const roomWaitMs = 5 * 60_000;

/** Undefined: the task does not wait for this node. */
function waitsUntil(task: Task, info: NodeInfo, refusal: FilterName): number | undefined {
  const { spec, status } = info.node;
  // An update must not replace a healthy task by one with an empty volume.
  if (isBlockedByOldTask(task, info)) return Number.POSITIVE_INFINITY;
  // Draining or pausing a node overrides volume affinity.
  if (spec.Availability !== 'active' || !passing.includes(refusal)) return undefined;
  if (refusal === 'ready' && status.state !== 'down') return Number.POSITIVE_INFINITY;
  const delayMs = failoverDelayMs(task.serviceLabels);
  return refusal === 'ready' ? status.since + delayMs : task.meta.createdAt + Math.max(delayMs, roomWaitMs);
}

/** The end of a pending task's wait for its volume's node. Undefined if it is not waiting. */
export function waitsForHome(task: Task, context: HomeContext): number | undefined {
  const home = homeOf(task, context);
  const info = home && context.index.get(home.node.id);
  const refusal = info && refusalAt(info, task);
  const until = info && refusal && waitsUntil(task, info, refusal);
  return until !== undefined && until > context.now ? until : undefined;
}
