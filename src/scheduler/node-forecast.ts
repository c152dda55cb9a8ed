/** Says what changing or removing a node would do to its tasks and their data. Pure. */

import { nonEmpty } from '../lib/defined.ts';
import { listed } from '../lib/listed.ts';
import { effectiveRestartPolicy } from '../model/defaults.ts';
import type { NodeForecast } from '../model/messages/explain.ts';
import { isMoveText } from '../model/move.ts';
import type { Node, Service, Task } from '../model/objects.ts';
import type { NodeSpec } from '../model/spec.ts';
import { constraintsMatch } from '../model/values/constraint.ts';
import { humanDuration } from '../model/values/duration.ts';
import type { ClusterView } from '../model/view.ts';
import { dataOf, homesOf, startEmptyText } from '../tasks/home.ts';
import { markedFor } from '../tasks/moves.ts';
import { displayName, hostnameOf } from '../tasks/name.ts';
import { isGlobal } from '../tasks/slot.ts';
import { isLive } from '../tasks/task.ts';
import { plainVolumes } from '../tasks/volumes.ts';
import { ClusterIndex } from './cluster-index.ts';
import { plural } from './explain.ts';
import { explanation } from './refusal-text.ts';
import { scheduleGroup } from './schedule.ts';
import { type HomeContext, obstacleText, sendHome, successorOf, type Waiting } from './volume-affinity.ts';

/** The most sentences of each kind. */
const sentencesMax = 200;

const availabilityText = {
  active: 'The node accepts tasks again, and global services start on it. Rebalancing moves others back.',
  pause: 'The node accepts no tasks until you activate it. Its tasks keep running.',
  drain: 'The node accepts no tasks until you activate it.',
};

export function forecastNodeUpdate(view: ClusterView, node: Node, spec: NodeSpec, now: number): NodeForecast {
  const changed = { ...node, spec };
  const index = ClusterIndex.of(view.list('node'), view.list('task'), now);
  index.putNode(changed);
  const present = [...view.tasksOfNode(node.id)].filter(isLive);
  const parts = [...new Set(present.map(({ serviceId }) => serviceId))].flatMap((id) => {
    const service = view.get('service', id);
    if (service === undefined) return [];
    if (spec.Availability === 'pause') return [pauseOf(view, service, node)];
    const fits = constraintsMatch(service.spec.TaskTemplate.Placement?.Constraints, changed);
    const tasks = present.filter(({ serviceId }) => serviceId === id);
    return spec.Availability === 'active' && fits ? [] : [moveOf(tasks, { view, index, now, spec: service.spec })];
  });
  const isStill = spec.Availability === 'drain' && spec.Role === 'manager';
  const last = `${availabilityText[spec.Availability]}${isStill ? ' It stays a manager.' : ''}`;
  return {
    ...nonEmpty({ Moving: parts.flatMap(({ Moving = [] }) => Moving) }),
    Effects: [
      ...bounded(parts.flatMap(({ Effects }) => Effects)),
      ...(spec.Availability === node.spec.Availability ? [] : [last]),
    ],
    Warnings: bounded(parts.flatMap(({ Warnings }) => Warnings)),
  };
}

function pauseOf(view: ClusterView, service: Service, { id }: Node): NodeForecast {
  const here = dataOf(view, service).filter(({ node }) => node.id === id);
  const Warnings = here.map(
    ({ task, volume }) =>
      `${nameOf(task)} has its volume "${volume}" here: a restart or an update waits while the node is paused.`,
  );
  return { Effects: [], Warnings };
}

/** The text names no nodes, because the order of the moves changes the scheduler's choice. */
function moveOf(tasks: readonly Task[], context: HomeContext & Pick<Service, 'spec'>): NodeForecast {
  const { view, index, now, spec } = context;
  if (isGlobal({ spec })) return { Effects: [`${spec.Name}: its task here stops.`], Warnings: [] };
  if (effectiveRestartPolicy(spec.TaskTemplate.RestartPolicy).condition === 'none') {
    const text = `${spec.Name} will lose ${plural(tasks.length, 'task')}, because its restart condition is "none".`;
    return { Effects: [], Warnings: [text] };
  }
  const successors = tasks.map((task) => successorOf(task, now));
  const { waiting, free } = sendHome(successors, context);
  const { unplaced, refusals } = scheduleGroup(index.infos(), free, now);
  const moved = tasks.length - waiting.length - unplaced.length;
  const anonymous = (spec.TaskTemplate.ContainerSpec.Mounts ?? []).filter(
    (one) => one.Type === 'volume' && !one.Source,
  );
  const left = [...new Set(free.flatMap((task) => plainVolumes(view, task))), ...anonymous.map(({ Target }) => Target)];
  const stuck = `${listed(unplaced.map(nameOf))} will stay pending: ${explanation(refusals)}.`;
  const following = waiting.filter(({ err }) => isMoveText(err));
  return {
    Moving: following.map(({ task }) => nameOf(task)),
    Effects: [
      ...(moved > 0 ? [`${spec.Name}: moves ${plural(moved, 'task')} elsewhere.`] : []),
      ...following.map(({ task, volume }) => `${nameOf(task)}: moves elsewhere with its volume "${volume}".`),
    ],
    Warnings: [
      ...waiting.filter((one) => !following.includes(one)).map((one) => waitOf(one, now)),
      ...(unplaced.length > 0 ? [`${stuck} Its tasks here stop all the same.`] : []),
      ...(left.length > 0
        ? [`${spec.Name} will start elsewhere without the files that it has here in ${listed(left)}.`]
        : []),
    ],
  };
}

function waitOf({ task, volume, until, obstacle }: Waiting, now: number): string {
  const stops = `${nameOf(task)} will stop and wait for this node, which has its volume "${volume}"`;
  if (until === Number.POSITIVE_INFINITY) return `${stops}; ${startEmptyText(task)}${obstacleText(obstacle)}`;
  return `${stops}. After ${humanDuration(until - now).toLowerCase()} it will start elsewhere without it.`;
}

export function forecastNodeRemoval(view: ClusterView, node: Node): NodeForecast {
  const losses = [...view.list('service')].flatMap((service) =>
    dataOf(view, service)
      .filter((slot) => slot.node.id === node.id)
      .map(({ task, volume }) => {
        const others = homesOf(view, task, service.spec, node.id).filter(({ nodeId }) => nodeId !== node.id);
        const [next] = others.flatMap(({ nodeId }) => view.get('node', nodeId) ?? []);
        if (next !== undefined && markedFor(task, next) !== undefined)
          return `${nameOf(task)} loses its volume "${volume}" with node ${hostnameOf(node)}, and waits: only an old copy is left, on node ${hostnameOf(next)}.`;
        const how = next === undefined ? 'empty on another node' : `with the other copy on node ${hostnameOf(next)}`;
        return `${nameOf(task)} loses its volume "${volume}" with node ${hostnameOf(node)}, and starts ${how}.`;
      }),
  );
  const names = (node.volumes ?? []).map(({ name }) => name);
  const files = `The files of these volumes stay on the disk of ${hostnameOf(node)}: ${bounded(names).join(', ')}.`;
  return { Effects: [], Warnings: [...bounded(losses), ...(names.length > 0 ? [files] : [])] };
}

function nameOf(task: Task): string {
  return displayName(task, undefined);
}

function bounded(texts: readonly string[]): readonly string[] {
  const more = texts.length - sentencesMax;
  return more > 0 ? [...texts.slice(0, sentencesMax), `and ${more} more`] : texts;
}
