/** How many replicas a service needs, by the rules of Kubernetes' horizontal autoscaler. Pure. */

import { replicasOf } from '../../../model/defaults.ts';
import type { Service, Task } from '../../../model/objects.ts';
import { isPaused, isUpdating } from '../../../model/releases/update.ts';
import { autoscaleOf, cpuBaseOf, tolerance, within } from '../../../model/schedules/autoscale.ts';
import type { ScaleRange } from '../../../model/values/scale-range.ts';
import type { ClusterView } from '../../../model/view.ts';
import { keepsCrashing } from '../../../tasks/restarts.ts';
import { slotsOf } from '../../../tasks/slot.ts';
import { isLive, isPending } from '../../../tasks/task.ts';

const calmMs = 5 * 60_000;
/**
 * How long a new task is not measured. What a program uses while it starts says nothing about its
 * load.
 */
const warmUpMs = 30_000;

export interface Load {
  /** The CPU use of each measured task, in per cent of its reservation or limit. */
  readonly percents: readonly number[];
  /**
   * The number of replicas that no node has room for. They must not prevent a step down for ever.
   */
  readonly unplaced: number;
}

/** The replicas that the load asked for at one moment. `at` is monotonic time. */
type Need = { readonly at: number; readonly replicas: number };

export interface Scaling {
  readonly replicas: number;
  /** Why the service gets this number, with the figures behind it. */
  readonly reason: string;
  /** What the load asked for in the last five minutes. */
  readonly needs: readonly Need[];
}

export function loadOf(
  service: Service,
  view: ClusterView,
  { now, cpusOf }: { readonly now: number; readonly cpusOf: (task: Task) => number | undefined },
): Load {
  const slots = slotsOf(view.tasksOfService(service.id), (id) => view.get('node', id));
  const percents = slots.flatMap(({ running }) => {
    if (running === undefined) return [];
    const [cpus, base] = [cpusOf(running), cpuBaseOf(running.spec)];
    if (cpus === undefined || base === 0) return [];
    const percent = (100 * cpus) / base;
    // An overloaded task that keeps crashing counts at once: overload may end each task before it
    // has warmed up.
    const isOverloaded = keepsCrashing(running, now) && percent > (autoscaleOf(service.spec)?.cpu ?? 100);
    return isOverloaded || now - (running.runningSince ?? 0) >= warmUpMs ? [percent] : [];
  });
  return { percents, unplaced: slots.filter(({ tasks }) => tasks.filter(isLive).every(isPending)).length };
}

export interface ScalingInput {
  readonly range: ScaleRange;
  readonly load: Load;
  readonly at: number;
  /**
   * The last decision. Absent under a new leader, for which the five minutes before a step down
   * therefore begin now.
   */
  readonly last: Scaling | undefined;
}

export function decideScaling(service: Service, { range, load, at, last }: ScalingInput): Scaling {
  const present = replicasOf(service.spec);
  const [wanted, figures] = needOf(service, range, load);
  const need = within(range, wanted);
  const earlier = last?.needs ?? [{ at, replicas: present }];
  const needs = [...earlier.filter((one) => at - one.at <= calmMs), { at, replicas: need }];
  const peak = Math.max(...needs.map((one) => one.replicas));
  const replicas = Math.max(need, Math.min(present, peak));
  const bound = wanted === need ? '' : `; ${wanted > need ? 'max' : 'min'} is ${need}`;
  const wait = need < replicas ? `; down to ${need} after five calm minutes` : '';
  return { replicas, needs, reason: `${figures}${bound}${wait}` };
}

function needOf(service: Service, { cpu }: ScaleRange, { percents, unplaced }: Load): [number, string] {
  const present = replicasOf(service.spec);
  // An update keeps the number: new tasks come and old ones go, so the figures say little.
  if (isUpdating(service)) return [present, 'an update is in progress'];
  if (percents.length === 0) return [present, 'no task is measured: they are starting, or their nodes are silent'];
  const sum = Math.round(percents.reduce((all, one) => all + one));
  const mean = sum / percents.length;
  const figures = `CPU at ${Math.round(mean)}% in ${percents.length} of ${present} tasks, target ${cpu}%`;
  // For a step up, tasks without a figure count as idle: they may soon take their share.
  if (sum / present > cpu * (1 + tolerance)) return [Math.ceil(sum / cpu), figures];
  // A paused update allows no step down, which might remove the last tasks of the spec that works.
  if (isPaused(service)) return [present, 'an update is paused'];
  // Take no step down while tasks have no figure, since they may be busy.
  if (percents.length + unplaced < present) return [present, `${figures}; the others are starting or silent`];
  return [mean < cpu * (1 - tolerance) ? Math.ceil(sum / cpu) : present, figures];
}
