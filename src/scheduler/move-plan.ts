/** Decides whether a volume can move, what moves with it, and to which node. Pure. */
import { messageOf } from '../lib/errors.ts';
import { effectiveRestartPolicy } from '../model/defaults.ts';
import { assertWritable } from '../model/kinds.ts';
import type { Move, MoveRoute } from '../model/move.ts';
import type { Node, Task } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import { usesOf } from '../model/volume.ts';
import { homeOf } from '../tasks/home.ts';
import { activeMoves, copyOn, moveText, usesAny } from '../tasks/moves.ts';
import { displayName, hostnameOf } from '../tasks/name.ts';
import { isLive, isOnNode } from '../tasks/task.ts';
import { isOutdated, isSettled } from '../tasks/up-to-date.ts';
import { ownVolumes, volumesOf } from '../tasks/volumes.ts';
import { ClusterIndex } from './cluster-index.ts';
import { filtersFor } from './filters.ts';
import type { NodeInfo } from './node-info.ts';
import { reason } from './refusal-text.ts';
import { placeAt, scheduleGroup } from './schedule.ts';

export interface MoveContext {
  readonly view: ClusterView;
  /** Planning leaves it as it was. */
  readonly index: ClusterIndex;
  readonly now: number;
}

export type MovePlan = MoveRoute | { readonly refusal: string };

/** Volumes of one node and the live tasks that tie them together. */
interface Party {
  readonly source: Node;
  readonly volumes: readonly string[];
  readonly tasks: readonly Task[];
}

/** The pause before a failed target is tried again. It doubles with each failure. */
const retryMs = 30_000;

/** A move to a given node. `own`: the move that is checked again. */
export function planMove(context: MoveContext, names: readonly string[], from: Node, to: Node, own?: Move): MovePlan {
  const party = partyOf(context.view, from, names);
  const refusal =
    partyRefusal(context.view, party, own) ?? withArrivals(context, own, () => targetRefusal(context, party, to));
  return refusal === undefined ? routeOf(party, to) : { refusal };
}

/** Whether the node is up, and will not take the task however long it waits. */
export function mustLeave(task: Task, info: NodeInfo): boolean {
  const { status, spec } = info.node;
  if (status.state !== 'ready') return false;
  return (
    spec.Availability === 'drain' ||
    filtersFor(task).some(({ name, passes }) => ['constraint', 'neighbours'].includes(name) && !passes(info))
  );
}

/** The move that lets a pending task leave its home. */
export function planLeaving(context: MoveContext, task: Task, home: Node): MovePlan {
  const { view, index, now } = context;
  const party = partyOf(view, home, namesOn(home, task), task);
  const other = party.tasks.find(({ serviceId }) => serviceId !== task.serviceId);
  if (task.jobIteration !== undefined && other !== undefined)
    return { refusal: `${nameOf(other)} uses it too, and does not stop for a job` };
  const refusal = partyRefusal(view, party);
  if (refusal !== undefined) return { refusal };
  return withArrivals(context, undefined, () => {
    const others = [...index.infos()].filter((info) => info.node.id !== home.id && info.isReady);
    const refusals = others.map(({ node }) => lastFailure(context, party, node) ?? targetRefusal(context, party, node));
    const fitting = others.filter((_, at) => refusals[at] === undefined);
    const [placed] = scheduleGroup(fitting, [arrivalOf(view, task)], now).placed;
    if (placed !== undefined) index.release(placed.nodeId, placed.task.id);
    const target = view.get('node', placed?.nodeId ?? '');
    if (target !== undefined) return routeOf(party, target);
    return { refusal: summaryOf(refusals.flatMap((one) => one ?? [])) || 'no other node is available' };
  });
}

/** The first few reasons. One that several nodes share is said once. */
function summaryOf(refusals: readonly string[]): string {
  const groups = new Map<string, { readonly text: string; readonly count: number }>();
  for (const text of refusals) {
    const key = text.replace(/ on node \S+/, ' on NODES');
    groups.set(key, { text, count: (groups.get(key)?.count ?? 0) + 1 });
  }
  return [...groups]
    .slice(0, 3)
    .map(([key, { text, count }]) => (count === 1 ? text : key.replace(' on NODES', ` on ${count} nodes`)))
    .join('; ');
}

/** Whether the volumes of a running task could follow it to another node, now or later. */
export function canTakeData(view: ClusterView, task: Task): boolean {
  const home = view.get('node', task.nodeId);
  const now = Number.POSITIVE_INFINITY;
  const index = ClusterIndex.of(view.list('node'), view.list('task'), now);
  return home !== undefined && !('refusal' in planLeaving({ view, index, now }, task, home));
}

/** The live tasks that use the volumes on this node, or wait to. */
export function tasksWith(view: ClusterView, source: Node, volumes: readonly string[]): readonly Task[] {
  return partyOf(view, source, volumes).tasks;
}

function routeOf({ source, volumes, tasks }: Party, to: Node): MoveRoute {
  return { volumes, from: source.id, to: to.id, slots: [...new Set(tasks.map(nameOf))].sort() };
}

function partyOf(view: ClusterView, source: Node, names: readonly string[], extra?: Task): Party {
  const waiting = [...view.list('service')]
    .filter(({ spec }) => spec.TaskTemplate.ContainerSpec.Mounts?.some(({ Type }) => Type === 'volume'))
    .flatMap(({ id, spec }) =>
      [...view.tasksOfService(id)].filter(
        (task) => task.nodeId === '' && isLive(task) && homeOf(view, task, spec)?.nodeId === source.id,
      ),
    );
  const all = [...[...view.tasksOfNode(source.id)].filter(isLive), ...waiting, ...(extra === undefined ? [] : [extra])];
  const volumes = new Set(names);
  // The loop also visits the names that it adds.
  for (const name of volumes) {
    const users = [...all, ...pastUsers(view, source, name)].map((task) => namesOn(source, task));
    for (const other of users.filter((used) => used.includes(name)).flat()) volumes.add(other);
  }
  const sorted = [...volumes].sort();
  return { source, volumes: sorted, tasks: all.filter((task) => usesAny(task, sorted, source)) };
}

type User = Parameters<typeof volumesOf>[0];

/** A slot without a task needs its own volumes on one node, too, when it starts again. */
function pastUsers(view: ClusterView, source: Node, name: string): readonly User[] {
  const copy = copyOn(source, name);
  return (copy === undefined ? [] : usesOf(copy)).flatMap(({ usedBy }) => {
    const [serviceName = '', slot] = usedBy.split('.');
    const service = view.serviceByName(serviceName);
    if (service === undefined) return [];
    const { Labels: serviceLabels, TaskTemplate: spec } = service.spec;
    const user = { id: '', nodeId: '', serviceId: service.id, serviceName, serviceLabels, slot: Number(slot), spec };
    return ownVolumes(view, user, service.spec).includes(name) ? [user] : [];
  });
}

/** The task's plain volumes that this node has, and that have the same name on every node. */
function namesOn(node: Node, task: User): readonly string[] {
  return volumesOf(task, undefined).flatMap(({ name }) => (copyOn(node, name) === undefined ? [] : [name]));
}

function partyRefusal(view: ClusterView, party: Party, own?: Move): string | undefined {
  const { source, volumes, tasks } = party;
  const busy = activeMoves(view).find(
    (move) => move.id !== own?.id && move.volumes.some((one) => volumes.includes(one)),
  );
  if (busy !== undefined) return `another move of volume "${busy.volumes[0]}" has not ended`;
  const isOld = volumes.some((name) => ![undefined, own?.id].includes(copyOn(source, name)?.mark?.moveId));
  if (isOld) return `the copy on node ${hostnameOf(source)} is not the real one`;
  try {
    assertWritable(view, 'move');
  } catch (error) {
    return messageOf(error);
  }
  const empty = volumes.length === 0 ? `node ${hostnameOf(source)} has not reported it` : undefined;
  return nodeRefusal(source) ?? empty ?? tasks.map((task) => taskRefusal(view, task, party)).find(Boolean);
}

function nodeRefusal(node: Node): string | undefined {
  if (node.status.state !== 'ready') return `node ${hostnameOf(node)} is ${node.status.state}`;
  if (node.description?.movesVolumes === true) return undefined;
  return `node ${hostnameOf(node)} needs rsync and a current tscluster`;
}

function taskRefusal(view: ClusterView, task: Task, { source, volumes }: Party): string | undefined {
  const spec = view.get('service', task.serviceId)?.spec;
  if (spec === undefined) return undefined;
  const own = ownVolumes(view, task, spec);
  const foreign = volumes.find((name) => usesAny(task, [name], source) && !own.includes(name));
  if (foreign !== undefined)
    return `service ${spec.Name} uses "${foreign}" and would not follow it, because it is not one task's own volume`;
  if (!isOnNode(task)) return undefined;
  if (task.jobIteration !== undefined) return `the job ${spec.Name} uses it and has not ended`;
  if (effectiveRestartPolicy(task.spec.RestartPolicy).condition === 'none')
    return `service ${spec.Name} has the restart condition "none", so no task would follow`;
  const fresh = own.find((name) => copyOn(source, name) === undefined);
  return fresh && `node ${hostnameOf(source)} has not reported the volume "${fresh}" of ${nameOf(task)} yet`;
}

function targetRefusal({ view, index }: MoveContext, party: Party, node: Node): string | undefined {
  const host = hostnameOf(node);
  const info = index.get(node.id);
  const refusal = nodeRefusal(node);
  if (refusal !== undefined || info === undefined) return refusal ?? `node ${host} is unknown`;
  if (node.spec.Availability !== 'active') return `node ${host} is not active`;
  const taken = party.volumes.find((name) => copyOn(node, name) !== undefined && !copyOn(node, name)?.mark);
  if (taken !== undefined)
    return `node ${host} has other files in a volume "${taken}" (to delete them: tscluster volume rm --node ${host} ${taken})`;
  const arrivals = arrivalsOf(view, party.tasks);
  const misfits = arrivals.flatMap((task) => {
    const filter = placeAt(info, task);
    return filter === undefined ? [] : `${nameOf(task)}: ${reason(filter, 1).replace('1 node', `node ${host}`)}`;
  });
  for (const { id } of arrivals) index.release(node.id, id);
  return misfits[0];
}

function lastFailure({ view, now }: MoveContext, { volumes }: Party, node: Node): string | undefined {
  const failed = [...view.list('move')].filter(
    (move) => move.phase === 'failed' && move.to === node.id && move.volumes.some((name) => volumes.includes(name)),
  );
  const last = failed.at(-1);
  return last && now < last.meta.updatedAt + retryMs * 2 ** (failed.length - 1) ? moveText(view, last) : undefined;
}

/** Runs `plan` while the tasks of other moves have their room on their targets. */
function withArrivals<T>({ view, index }: MoveContext, own: Move | undefined, plan: () => T): T {
  const taken = activeMoves(view).flatMap(({ id, slots, to, phase }) => {
    const info = index.get(to);
    if (id === own?.id || phase === 'undoing' || info === undefined) return [];
    const tasks = slots.flatMap((slot) => {
      const [name = '', number] = slot.split('.');
      return view.tasksOfSlot(view.serviceByName(name)?.id ?? '', Number(number)).filter(isLive);
    });
    const arrivals = arrivalsOf(view, tasks).map((task) => ({ ...task, id: `${task.id}-${id}` }));
    return arrivals.filter((task) => placeAt(info, task) === undefined).map((task) => ({ to, task }));
  });
  try {
    return plan();
  } finally {
    for (const { to, task } of taken) index.release(to, task.id);
  }
}

/** One for each slot, after its last task in the list. */
function arrivalsOf(view: ClusterView, tasks: readonly Task[]): readonly Task[] {
  return [...new Map(tasks.map((task) => [nameOf(task), task])).values()].map((task) => arrivalOf(view, task));
}

/** The task that would start on the target. A running one may predate its service's constraints. */
function arrivalOf(view: ClusterView, { handover: _, replaces: __, returnsTo: ___, ...task }: Task): Task {
  const service = task.nodeId === '' ? undefined : view.get('service', task.serviceId);
  const isCurrent = service && (isSettled(task, service) || !isOutdated(task, service, view.get('node', task.nodeId)));
  return { ...task, id: `${task.id}-moved`, nodeId: '', spec: isCurrent ? service.spec.TaskTemplate : task.spec };
}

function nameOf(task: Task): string {
  return displayName(task, undefined);
}
