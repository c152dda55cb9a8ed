/** Gives a slot another home: a node with another copy of its volume, or with none. */
import { ClusterError, invalid } from '../../lib/errors.ts';
import { effectiveRestartPolicy } from '../../model/defaults.ts';
import { find, lookup } from '../../model/lookup.ts';
import type { Node, Service, Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { ClusterIndex, explanation, scheduleGroup, successorOf } from '../../scheduler/index.ts';
import { copiesOf, dataOf, type SlotData } from '../../tasks/home.ts';
import { activeMoveOf, markedFor, refuseMoving } from '../../tasks/moves.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { isKept, isOnNode, isWanted } from '../../tasks/task.ts';
import { ownVolumes } from '../../tasks/volumes.ts';
import type { Handler } from './context.ts';

export const moveTask: Handler<'task.move'> = ({ store }, request) =>
  store.transact((tx) => {
    const { withoutData } = request;
    if (request.node === undefined && !withoutData)
      throw invalid('name a node that has a copy of the volume (--node), or start the task empty (--without-data)');
    const { service, data } = findSlot(tx, request.task);
    // A move that is undone may wait for a node that never returns.
    if (activeMoveOf(tx, data.volume)?.phase !== 'undoing') refuseMoving(tx, data.volume);
    const node = request.node === undefined ? undefined : lookup(tx, 'node', request.node);
    // A repeated request has nothing left to do.
    if (node?.id === data.node.id && !withoutData) return { hostname: hostnameOf(node) };
    const target = choose(tx, candidates(tx, service, data, { node, withoutData }), data.task, tx.now);
    const tasks = tx.tasksOfSlot(service.id, data.task.slot).filter(isKept);
    for (const task of tasks) {
      const stops = isWanted(task) && isOnNode(task);
      if (stops && effectiveRestartPolicy(task.spec.RestartPolicy).condition === 'none')
        throw refused(
          `${service.spec.Name} has the restart condition "none", so no task would follow: change it first`,
        );
      const end = stops ? { desired: TaskState.shutdown, stopAskedAt: tx.now } : {};
      const mark = task === tasks.at(-1) ? { movesTo: target.id } : {};
      if (stops || task === tasks.at(-1)) tx.update('task', { ...task, ...end, ...mark });
    }
    return { hostname: hostnameOf(target) };
  });

/** `reference`: `SERVICE.SLOT`, or the id of a task. */
function findSlot(view: ClusterView, reference: string): { readonly service: Service; readonly data: SlotData } {
  const [, name, number] = /^([^.]+)\.(\d+)$/.exec(reference) ?? [];
  const task = name === undefined ? find(view, 'task', reference) : undefined;
  if (name === undefined && task === undefined)
    throw new ClusterError('not_found', `task ${reference} not found: give its id, or a name such as db.1`);
  const service = lookup(view, 'service', name ?? task?.serviceId ?? '');
  const data = dataOf(view, service).find((one) => one.task.slot === (task?.slot ?? Number(number)));
  if (data === undefined)
    throw refused(`${reference} has no plain volume of its own on any node: nothing ties it to one`);
  return { service, data };
}

/** The nodes that would give the task what the user asked for: a copy, or an empty volume. */
function candidates(
  view: ClusterView,
  { spec }: Service,
  { task, node: home, volume, wait }: SlotData,
  { node, withoutData }: { readonly node: Node | undefined; readonly withoutData: boolean },
): readonly Node[] {
  const slot = displayName(task, undefined);
  const keepers = ownVolumes(view, task, spec).map((name) => new Set(copiesOf(view, name).map((copy) => copy.node.id)));
  if (node === undefined) {
    // The command may be run after the node has returned.
    if (wait === '') throw refused(`${slot} does not wait for its data: to leave the data all the same, add --node`);
    const open = [...view.list('node')].filter((one) => markedFor(task, one) === undefined);
    return open.filter(({ id }) => id !== home.id && !keepers.some((ids) => ids.has(id)));
  }
  const host = hostnameOf(node);
  const marked = markedFor(task, node);
  if (marked !== undefined)
    throw refused(
      `node ${host} has a copy of "${marked}" that a move left: to bring the data there, use tscluster volume move ${marked} ${host}`,
    );
  const hasAll = node.id === home.id || keepers.every((ids) => ids.has(node.id));
  if (hasAll && withoutData)
    throw refused(`node ${host} has a copy of volume "${volume}": to use it, leave out --without-data`);
  if (!hasAll && !withoutData)
    throw refused(`node ${host} has no copy of the volumes of ${slot}: to start it empty there, add --without-data`);
  return [node];
}

/** Before any task stops, a node must have room for its successor. */
function choose(view: ClusterView, nodes: readonly Node[], task: Task, now: number): Node {
  const index = ClusterIndex.of(nodes, view.list('task'), now);
  const { placed, refusals } = scheduleGroup(index.infos(), [successorOf(task, now)], now);
  const node = nodes.find(({ id }) => id === placed[0]?.nodeId);
  if (node !== undefined) return node;
  const why =
    nodes.length > 0 ? explanation(refusals) : 'no node is without a copy of its volume: choose one with --node';
  throw refused(`${displayName(task, undefined)} cannot move: ${why}`);
}

function refused(message: string): ClusterError {
  return new ClusterError('failed_precondition', message);
}
