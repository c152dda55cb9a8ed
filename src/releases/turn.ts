/** What readers are told of a write that waits. Pure. */

import type { Service } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import type { StartWait } from './migration.ts';
import { findNextWait } from './next.ts';

export interface Turn extends StartWait {
  /** Absent: the write is due, or was itself refused. */
  readonly dependency?: string;
  /** The write is not dropped, even if `hasFailed` ends a command's wait: a start lets it go on. */
  readonly needsStart?: true;
}

/**
 * Says what the service's next write waits for, or why it was dropped. Undefined: there is none.
 * It asks the whole store, because a dependency that a limited access cannot see is not removed.
 */
export function findTurn(view: ClusterView, service: Service, now: number): Turn | undefined {
  const { next } = service;
  if (next === undefined) return undefined;
  if (next.failure !== undefined) return { ...next.failure, hasFailed: true };
  return findNextWait(view.whole ?? view, service, now) ?? { text: 'its turn has come', hasFailed: false };
}
