/**
 * A task of an exclusive service runs only while it has a lease from the leader, which gives the
 * lease of a slot to one task at a time (design/leases.md). Both sides count with these times, so
 * they cannot change between versions.
 */

import { stopGraceMs } from './defaults.ts';
import { ownLabels } from './services/labels.ts';
import type { Labels, TaskSpec } from './spec.ts';

export function isExclusive(labels: Labels): boolean {
  return ownLabels.exclusive.read(labels);
}

/**
 * How long a lease lasts, counted from the agent's request. A lease outlasts an election, and a
 * restart of the daemon.
 */
export const leaseMs = 20_000;
/** Extra time for the kill to take effect, and for clocks that run at different rates. */
const marginMs = 5_000;

/** How long after the last grant the container of a task is certain to be gone. */
export function leaseWaitMs(spec: TaskSpec): number {
  return leaseMs + stopGraceMs(spec) + marginMs;
}

export interface LeaseRequest {
  /** When the agent asked, by its monotonic clock. The answer repeats this time. */
  readonly askedAt: number;
  /** Tasks whose lease has not expired. */
  readonly held: readonly string[];
  /** Tasks that wait to start. */
  readonly wanted: readonly string[];
}

export interface LeaseGrant {
  readonly askedAt: number;
  readonly taskIds: readonly string[];
}
