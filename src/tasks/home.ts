/**
 * The home of a task: the node that has the files of its plain volume. Global tasks never move and
 * need none. Pure.
 */

import type { Node, Service, Task } from '../model/objects.ts';
import { ownLabels } from '../model/service-labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import { constraintsMatch } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import { importUser, type KnownVolume, usesOf } from '../model/volume.ts';
import { activeMoveOf, copyOn, isReal, moveText } from './moves.ts';
import { displayName, hostnameOf } from './name.ts';
import { currentTask, slotsOf } from './slot.ts';
import { isKept, isLive, isLost, isOnNode, isPending, isRunningOn } from './task.ts';
import { ownsVolume, ownVolumes, plainVolumes, volumesOf } from './volumes.ts';

export interface Home {
  /** It may have been removed. */
  readonly nodeId: string;
  readonly volume: string;
  /** No other replica has a volume of this name. */
  readonly isOwn: boolean;
}

/**
 * Where the task's slot used its volume last, and where else a copy is: the best first. Empty: the
 * task has no data yet. `spec` is the service's. `lostId`: a node about to be removed, which is
 * no heir.
 */
export function homesOf(view: ClusterView, task: Task, spec: ServiceSpec, lostId?: string): readonly Home[] {
  if (task.pinned === true || !ownLabels.sticky.read(spec.Labels)) return [];
  const own = ownVolumes(view, task, spec);
  const isOwn = own.length > 0;
  const volumes = isOwn ? own : plainVolumes(view, task);
  return [
    // The nodes' reports may lag behind the slot's history.
    ...volumes.flatMap((volume) => lastNodeOfSlot(view, task, volume).map((nodeId) => ({ nodeId, volume, isOwn }))),
    ...reportedHomes(view, task, volumes, isOwn),
    // If only an old copy is left, the task waits for its owner's decision.
    ...reportedHomes(view, task, own, isOwn, oldCopiesOf),
  ].map((home) => {
    const heir = isOwn ? heirOf(view, task, home) : undefined;
    return heir === undefined || heir === lostId ? home : { ...home, nodeId: heir };
  });
}

/** Where the data has gone by a move that a recovered store lacks. A spare copy is older. */
function heirOf(view: ClusterView, task: Task, { nodeId, volume }: Home): string | undefined {
  const left = copyOn(view.get('node', nodeId), volume);
  if (left?.mark === undefined || activeMoveOf(view, volume) !== undefined) return undefined;
  const slot = displayName(task, undefined);
  const [heir, rival] = allCopiesOf(view, volume).filter(
    (copy) => copy.mark === undefined && usesOf(copy).some((use) => use.usedBy === slot && use.usedAt > left.usedAt),
  );
  return rival === undefined ? heir?.node.id : undefined;
}

/** The first home that is still a node of the cluster. */
export function homeOf(view: ClusterView, task: Task, spec: ServiceSpec): (Home & { readonly node: Node }) | undefined {
  for (const home of homesOf(view, task, spec)) {
    const node = view.get('node', home.nodeId);
    if (node !== undefined) return { ...home, node };
  }
  return undefined;
}

/** Whether the task is evidence of where the data of its slot is. */
export function showsHome({ movesTo, runningSince, status }: Task): boolean {
  return movesTo !== undefined || runningSince !== undefined || status.state === TaskState.starting;
}

function lastNodeOfSlot(view: ClusterView, task: Task, name: string): readonly string[] {
  if (task.movesTo !== undefined) return [task.movesTo];
  const earlier = view
    .tasksOfSlot(task.serviceId, task.slot)
    .filter((other) => other.id !== task.id && showsHome(other))
    .filter((other) => volumesOf(other, undefined).some((volume) => volume.name === name));
  // A task that returned with its node may have outlived its replacement.
  const last = earlier.findLast((other) => isRunningOn(other, view.get('node', other.nodeId))) ?? earlier.at(-1);
  if (last === undefined) return [];
  // A dead node never confirms the removal of a task, which must not hide an import.
  const isLeftOver = !isKept(last) && view.get('node', last.nodeId)?.status.state === 'down';
  if (isLeftOver && copiesOf(view, name).some(({ usedBy }) => usedBy === importUser)) return [];
  return [last.movesTo ?? last.nodeId];
}

/**
 * The nodes that report one of the volumes: where the slot was last, then the last used. A task
 * that owns the name also takes another service's copy, unless its constraints keep the two apart.
 */
function reportedHomes(
  view: ClusterView,
  task: Task,
  names: readonly string[],
  isOwn: boolean,
  find = copiesOf,
): readonly Home[] {
  const slot = displayName(task, undefined);
  // An import is for the first task that asks. After that it counts for those that fit its node.
  const isOwnUse = (copy: Copy, usedBy: string) =>
    usedBy === slot || (usedBy === importUser && (copy.usedBy === importUser || mayTake(copy.node)));
  const mayTake = (node: Node) => isOwn && constraintsMatch(task.spec.Placement?.Constraints, node);
  return names
    .flatMap((name) => find(view, name))
    .map((copy) => ({ ...copy, ownAt: usesOf(copy).find(({ usedBy }) => isOwnUse(copy, usedBy))?.usedAt ?? -1 }))
    .filter(({ node, ownAt }) => ownAt >= 0 || mayTake(node))
    .sort((one, other) => other.ownAt - one.ownAt || other.usedAt - one.usedAt)
    .map(({ node, name }) => ({ nodeId: node.id, volume: name, isOwn }));
}

type Copy = KnownVolume & { readonly node: Node };

/** Without those that a move has left behind or still fills. */
export function copiesOf(view: ClusterView, name: string): Copy[] {
  return allCopiesOf(view, name).filter((copy) => isReal(view, copy));
}

function oldCopiesOf(view: ClusterView, name: string): Copy[] {
  return allCopiesOf(view, name).filter(
    (copy) => (copy.mark?.replaces ?? copy.mark?.state === 'old') && !isReal(view, copy),
  );
}

function allCopiesOf(view: ClusterView, name: string): Copy[] {
  return [...view.nodesWithVolume(name)].flatMap((node) => {
    const volume = node.volumes?.find((one) => one.name === name);
    return volume === undefined ? [] : [{ ...volume, node }];
  });
}

const waitPrefix = 'waiting for node ';

/** `why`: what keeps the task from its home. */
export function waitText(node: Node, volume: string, why: string): string {
  return `${waitPrefix}${hostnameOf(node)}, which has its volume "${volume}" (${why})`;
}

export function startEmptyText(task: Task): string {
  return `to start it empty instead: tscluster task move --without-data ${displayName(task, undefined)}`;
}

/** A slot that has data of its own on a node. */
export interface SlotData {
  /** Its current task. */
  readonly task: Task;
  readonly volume: string;
  readonly node: Node;
  /** What it waits for, and how to end the wait. Empty: it does not wait for its data. */
  readonly wait: string;
}

export function dataOf(view: ClusterView, service: Service): readonly SlotData[] {
  if (!ownsVolume(view, service.spec)) return [];
  return slotsOf(view.tasksOfService(service.id), (id) => view.get('node', id)).flatMap(({ tasks }) => {
    const task = currentTask(tasks);
    // Under another id, the task itself counts as history.
    const home = task && homeOf(view, { ...task, id: '' }, service.spec);
    if (task === undefined || home?.isOwn !== true) return [];
    const { node, volume } = home;
    if (isPending(task) && task.status.err.startsWith(waitPrefix))
      return [{ task, node, volume, wait: task.status.err }];
    const isAway = task.nodeId === node.id && isLive(task) && isLost(task, node);
    const wait = isAway ? `${waitText(node, volume, `it is ${node.status.state}`)}; ${startEmptyText(task)}` : '';
    return [{ task, node, volume, wait }];
  });
}

/** A copy of a slot's volume that its task does not use. */
export interface SpareCopy {
  readonly task: Task;
  readonly volume: string;
  readonly home: Node;
  readonly node: Node;
}

/** A copy that only other services used is theirs, while one of them exists. */
export function spareCopies(
  view: ClusterView,
  { spec }: Service,
  { task, node: home }: SlotData,
): readonly SpareCopy[] {
  const isSpare = (copy: KnownVolume) => {
    const users = usesOf(copy).map(({ usedBy }) => usedBy.split('.')[0] ?? '');
    return users.includes(spec.Name) || users.every((name) => view.serviceByName(name) === undefined);
  };
  return ownVolumes(view, task, spec).flatMap((volume) => {
    const copies = copiesOf(view, volume);
    // A node reports a new volume some seconds after its task began.
    if (!isOnNode(task) && !copies.some(({ node }) => node.id === home.id)) return [];
    const spares = copies.filter((copy) => copy.node.id !== home.id && isSpare(copy));
    return spares.map(({ node }) => ({ task, volume, home, node }));
  });
}

/** The most sentences of each kind for one service. */
const notesMax = 10;

export interface DataNotes {
  readonly waits: readonly string[];
  readonly copies: readonly string[];
}

/** What users have to know about the data of a service, and what they can do. */
export function dataNotes(view: ClusterView, service: Service): DataNotes {
  const slots = dataOf(view, service);
  const waiting = slots
    .map(({ task, volume, node, wait }) => {
      const move = activeMoveOf(view, volume);
      return { task, wait: wait === '' && move?.from === node.id ? moveText(view, move) : wait };
    })
    .filter(({ wait }) => wait !== '');
  const spares = slots.flatMap((slot) => spareCopies(view, service, slot));
  return {
    waits: waiting.slice(0, notesMax).map(({ task, wait }) => `${displayName(task, undefined)} is ${wait}`),
    copies: spares.slice(0, notesMax).map(spareText),
  };
}

function spareText({ task, volume, home, node }: SpareCopy): string {
  const [slot, host] = [displayName(task, undefined), hostnameOf(node)];
  // A host that joined again is two nodes, and both copies are then the same folder.
  if (host === hostnameOf(home)) {
    return (
      `${slot} has its volume "${volume}" on two nodes named ${host}, and uses that of ${home.id}; ` +
      'if they are one host, remove no volume, but the node that is down'
    );
  }
  return (
    `${slot} uses its volume "${volume}" on node ${hostnameOf(home)}, and node ${host} has another copy; ` +
    `to return to that copy: tscluster task move --node ${host} ${slot}; ` +
    `to delete it: tscluster volume rm --node ${host} ${volume}`
  );
}
