/** What `tscluster.autoscale` means for a spec. Pure. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { replicasOf } from '../defaults.ts';
import { ownLabels } from '../services/labels.ts';
import type { ServiceSpec, TaskSpec } from '../spec.ts';
import type { ScaleRange } from '../values/scale-range.ts';

/** Usage within this share of the target changes nothing. */
export const tolerance = 0.1;

/** Returns the spec at the most replicas that it can reach without another command. */
export function scaleToMax(spec: ServiceSpec): ServiceSpec {
  const range = autoscaleOf(spec);
  return range === undefined ? spec : { ...spec, Mode: { Replicated: { Replicas: range.max } } };
}

export function autoscaleOf({ Labels, Mode }: ServiceSpec): ScaleRange | undefined {
  return Mode.Replicated === undefined ? undefined : ownLabels.autoscale.read(Labels);
}

/** Returns the task's CPU limit in cores, or 0 if it has none. */
export function cpuLimitOf({ Resources }: TaskSpec): number {
  return (Resources?.Limits?.NanoCPUs ?? 0) / 1e9;
}

/** Returns the cores that count as 100%: the task's reservation, or else its limit. */
export function cpuBaseOf(task: TaskSpec): number {
  return (task.Resources?.Reservations?.NanoCPUs ?? 0) / 1e9 || cpuLimitOf(task);
}

/** Checks that a service with the autoscaling label can be autoscaled. Errors: `invalid`. */
export function checkAutoscale({ Labels, Mode, TaskTemplate }: ServiceSpec): void {
  const range = ownLabels.autoscale.parse(Labels);
  if (range === undefined) return;
  const wrong = (why: string) => invalid(`autoscale ${quote(Labels[ownLabels.autoscale.name] ?? '')} ${why}`);
  if ((Mode.Global ?? Mode.GlobalJob ?? Mode.ReplicatedJob) !== undefined) throw wrong('needs the mode replicated');
  const [base, limit] = [cpuBaseOf(TaskTemplate), cpuLimitOf(TaskTemplate)];
  if (base === 0)
    throw wrong(
      'needs a CPU reservation or limit: set --reserve-cpu or --limit-cpu (deploy.resources in a stack file)',
    );
  const highest = Math.ceil((100 * limit) / base / (1 + tolerance)) - 1;
  if (limit > 0 && range.cpu > highest)
    throw wrong(`would never add a replica, because the CPU limit stops a task first: use cpu=${highest} or less`);
}

/**
 * Returns an autoscaled spec with the number of replicas of `present`, limited to the spec's own
 * range. Any other spec stays unchanged.
 */
export function keepingReplicas(spec: ServiceSpec, present: ServiceSpec = spec): ServiceSpec {
  const range = autoscaleOf(spec);
  if (range === undefined) return spec;
  return { ...spec, Mode: { Replicated: { Replicas: within(range, replicasOf(present)) } } };
}

export function within({ min, max }: ScaleRange, replicas: number): number {
  return Math.max(min, Math.min(max, replicas));
}

/**
 * Explains to a user who asks for a number of replicas that autoscaling decides that number.
 * Returns undefined if the service is not autoscaled.
 */
export function whatDecides(spec: ServiceSpec): string | undefined {
  const range = autoscaleOf(spec);
  if (range === undefined) return undefined;
  return `autoscaling decides the replicas of ${spec.Name}, between ${range.min} and ${range.max} for ${range.cpu}% CPU: change that with "service update --autoscale", or end it with --autoscale ""`;
}
