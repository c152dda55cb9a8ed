/** Kills for lack of memory, which are reported once for each service and day. */

import type { TaskSpec } from '../spec.ts';
import type { Service } from './service.ts';

/** The cluster's record of a service's first kill of a day. It outlasts the killed task. */
export interface MemoryKill {
  readonly serviceId: string;
  /** The task's name, such as `web.1`. */
  readonly task: string;
  readonly hostname: string;
  /** The task's memory limit. Absent: it had none. */
  readonly limitBytes?: number;
  /** When the leader heard of the kill, ms since the epoch. */
  readonly at: number;
}

export const memoryKillsMax = 200;
const shownMs = 24 * 3_600_000;

export function getMemoryLimit({ Resources }: TaskSpec): number | undefined {
  return Resources?.Limits?.MemoryBytes || undefined;
}

/**
 * Whether the kill is still a problem: for a day, or until the service gets more memory. The time
 * difference is absolute, because the clock of an earlier leader may have been ahead.
 */
export function isCurrentKill({ at, limitBytes }: MemoryKill, service: Service | undefined, now: number): boolean {
  if (service === undefined || Math.abs(now - at) >= shownMs) return false;
  return limitBytes === undefined || (getMemoryLimit(service.spec.TaskTemplate) ?? Infinity) <= limitBytes;
}
