/**
 * Says what a user can do about a task that lacks room. The advice names other services, so it is
 * computed when it is read, and only for full access. A command is named only if it gives this task
 * the room. Pure.
 */
import { listed } from '../../lib/listed.ts';
import { replicasOf } from '../../model/defaults.ts';
import type { Service, Task } from '../../model/objects.ts';
import { type Advice, offerCommand } from '../../model/problem-text.ts';
import { autoscaleOf } from '../../model/schedules/autoscale.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import { quoteConstraint } from '../../model/values/constraint.ts';
import type { ClusterView } from '../../model/view.ts';
import { successorOf } from '../../tasks/hypothetical-task.ts';
import { usesVolume } from '../../tasks/mounts.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { slotsOf } from '../../tasks/slot.ts';
import { isWanted } from '../../tasks/task.ts';
import { filtersFor, findLastingRefusal } from '../filters.ts';
import type { FitContext } from '../node-fit.ts';
import { hostPortNames } from '../node-info.ts';
import { rank } from '../rank.ts';
import { whyStays } from '../rebalance.ts';
import { scheduleGroup } from '../schedule.ts';
import { needsRoom } from './former.ts';
import { needsPredecessorRoom } from './handover.ts';
import { findBond } from './only-node.ts';
import { findShortage, type Shortage } from './shortage.ts';

/** The most nodes that are examined for one task. */
const nodesMax = 5;

/**
 * Says who holds the room that a pending task lacks, and lists the ways to get it, the best first.
 */
export function adviseOnShortage(context: FitContext, task: Task): readonly Advice[] {
  const { view } = context;
  if (view.whole !== undefined || !needsRoom(task)) return [];
  if (needsPredecessorRoom(context.index, task)) {
    const command = `tscluster service update --force --update-order stop-first ${task.serviceName}`;
    return ['the task that it replaces holds the room', offerCommand('to stop that one first', command)];
  }
  const only = findBond(view, task)?.nodeId;
  const filters = filtersFor(task);
  const found = context.index
    .infos()
    .filter((info) => info.isReady && (only ?? info.node.id) === info.node.id && !findLastingRefusal(filters, info))
    .slice(0, nodesMax)
    .flatMap((info) => findShortage(context, task, info) ?? [])
    .map((shortage) => ({ ...shortage, ways: listWays(context, task, shortage) }));
  const best = found.find(({ ways }) => ways.length > 0) ?? found[0];
  if (best === undefined) return [];
  const { node } = best.info;
  const names = listed([...new Set(best.holders.map((holder) => displayName(holder, node)))]);
  const less = hostPortNames(task).some((port) => best.info.portInUse(port)) ? 'publish another port' : 'reserve less';
  const lastWay = `${less}, or ${only === undefined ? 'add a node' : 'stop what holds the room'}`;
  return [
    `the room on node ${hostnameOf(node)} is held by ${names}`,
    ...(best.ways.length > 0 ? best.ways : [lastWay]),
  ];
}

function listWays(context: FitContext, task: Task, shortage: Shortage): readonly Advice[] {
  const { view } = context;
  const stopping = shortage.holders.filter((holder) => !isWanted(holder));
  if (stopping.length > 0 && shortage.endsWithout(stopping)) return ['it is free once the stopping tasks have ended'];
  // The services that can best spare a task come first.
  const services = [...Map.groupBy(shortage.holders, ({ serviceId }) => serviceId).keys()]
    .flatMap((id) => (id === task.serviceId ? [] : (view.get('service', id) ?? [])))
    .filter((one) => one.spec.Mode.Replicated && !usesVolume(one) && !isOneOff(one.spec.Labels))
    .sort((one, other) => replicasOf(other.spec) - replicasOf(one.spec));
  const movable = services.find((service) => mayMoveAway(context, service, shortage));
  if (movable !== undefined) {
    const { Name } = movable.spec;
    const constraint = quoteConstraint(`node.id!=${shortage.info.node.id}`);
    return [
      offerCommand(`to move ${Name} off that node`, `tscluster service update --constraint-add ${constraint} ${Name}`),
    ];
  }
  const scalable = services.filter(({ spec }) => autoscaleOf(spec) === undefined);
  for (const chosen of [...scalable.map((service) => [service]), scalable]) {
    const counts = planScaling(view, chosen, shortage);
    if (counts !== undefined) return [offerCommand('to free it', `tscluster service scale ${counts.join(' ')}`)];
  }
  return [];
}

/** Whether the service's tasks on the node would free enough, and all fit on other nodes. */
function mayMoveAway({ view, index, now }: FitContext, service: Service, shortage: Shortage): boolean {
  const leaving = shortage.holders.filter(({ serviceId }) => serviceId === service.id);
  if (!shortage.endsWithout(leaving) || whyStays(view, service) !== undefined) return false;
  const { placed, unplaced } = scheduleGroup(
    index.infos().filter((info) => info !== shortage.info),
    leaving.map((task) => ({ ...successorOf(task), spec: service.spec.TaskTemplate })),
    now,
  );
  for (const { nodeId, task } of placed) index.release(nodeId, task.id);
  return unplaced.length === 0;
}

/**
 * Simulates scaling the services down, one after the other and in the orchestrator's order of
 * slots, until the room is free. Returns the arguments of `service scale`, or undefined if the room
 * never becomes free.
 */
function planScaling(
  view: ClusterView,
  services: readonly Service[],
  shortage: Shortage,
): readonly string[] | undefined {
  const gone: Task[] = [];
  const emptied: string[] = [];
  for (const { id, spec } of services) {
    const slots = slotsOf(view.tasksOfService(id), (nodeId) => view.get('node', nodeId));
    const { surplus } = rank(slots, { ...spec, Mode: { Replicated: { Replicas: 0 } } }, view);
    for (const [left, { tasks }] of [...surplus.entries()].reverse()) {
      gone.push(...tasks);
      const isHere = tasks.some((task) => shortage.holders.includes(task));
      if (isHere && shortage.endsWithout(gone)) return [...emptied, `${spec.Name}=${left}`];
    }
    emptied.push(`${spec.Name}=0`);
  }
  return undefined;
}
