/** The leader's verdict on a service whose start has failed, although the cluster keeps trying. */

import type { FailureReason } from '../task.ts';

/** Sent as it is in `ServiceStatus`. Waiting commands and the history of deploys both go by it. */
export interface StartVerdict {
  /**
   * `route-port`: the program does not listen where a route leads. `published-port`: nor where a
   * published port leads since a change. `first-start`: a database's first start was interrupted.
   * `crash`: the program keeps ending. A later release may have more values.
   */
  readonly Reason: FailureReason | 'route-port' | 'published-port' | 'first-start' | 'crash';
  readonly Message: string;
  /** False: it is too early to tell. */
  readonly HasFailed: boolean;
  /**
   * When the failure was last confirmed, or else when the verdict is due. By the leader's clock, ms
   * since the epoch.
   */
  readonly At: number;
}
