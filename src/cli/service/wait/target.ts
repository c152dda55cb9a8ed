/** A service that a command waits for, and what the command has done to it. */

import type { ApiService } from '../../../client/index.ts';
import type { ServiceSpec } from '../../../model/spec.ts';

export interface Target {
  readonly ref: string;
  /** The service before the change. A rollback that had begun by then is not this change's. */
  readonly before?: ApiService;
  /** The spec that the command asked for. Absent: the spec at the first poll. */
  readonly spec?: ServiceSpec;
  /** The command has created the service. */
  readonly isNew?: boolean;
  /**
   * The command has not changed the service, so the time that its tasks have run already counts
   * towards the monitor period.
   */
  readonly isUnchanged?: boolean;
  /**
   * A deploy has left the service alone. `beside-change`: the deploy has a change of its own.
   * `repeated`: it has none, or it tries the deploy again that has written this service.
   */
  readonly leftAlone?: 'beside-change' | 'repeated';
  /** The service's update was paused before, and stays so. Tasks of any version count. */
  readonly staysPaused?: boolean;
  /** The command starts a stopped service. If its waiting write is dropped, the old code does. */
  readonly isStart?: boolean;
  /** The command stops or starts the service, and fails if another command reverses that. */
  readonly endsStopped?: boolean;
  /** What an update has sent, which the leader may complete. Its write may be dropped unseen. */
  readonly sent?: ServiceSpec;
  /** Only these replicas have to run. */
  readonly slots?: readonly number[];
}
