/** The rules that a service and its volumes set for replacing a task on another node. Pure. */
import { effectiveUpdateConfig } from '../../../model/defaults.ts';
import type { Node, Service, Task, UpdateOrder } from '../../../model/objects.ts';
import { failoverDelayMs, isSticky } from '../../../model/service-labels.ts';
import { isDefined } from '../../../tasks/volumes.ts';

/**
 * When a lost task may be replaced. Undefined: not before its node changes. A host that shuts down
 * may be back soon, so a task that has a failover delay or may have data there waits for it.
 */
export function failoverAt(task: Task, { status }: Node, { spec }: Service): number | undefined {
  const delayMs = failoverDelayMs(spec.Labels);
  if (status.state === 'down') return status.since + delayMs;
  const { Mounts: mounts = [] } = task.spec.ContainerSpec;
  const hasVolume = mounts.some((mount) => mount.Type === 'volume' && Boolean(mount.Source) && !isDefined(mount));
  return delayMs > 0 || (hasVolume && isSticky(spec.Labels)) ? undefined : status.since;
}

/** Whether the successor of a drained or evicted task starts before that task stops. */
export function moveOrder({ spec }: Service): UpdateOrder {
  return effectiveUpdateConfig(spec.UpdateConfig).order;
}
