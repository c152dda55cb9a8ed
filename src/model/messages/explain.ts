/**
 * The answers of `explain` and `--dry-run`, as the API sends them. Times are ms since the epoch.
 */

import type { Outline } from '../problem.ts';

/** Whether one node can run a task. */
export interface NodeFit {
  readonly NodeID: string;
  readonly Hostname: string;
  /** Name of the filter that refuses the task. Empty: the node can run it. */
  readonly Filter: string;
  /** The reason, with what the node has and what the task needs. */
  readonly Reason: string;
  /** What the user can change so that the node can run it. */
  readonly Remedy: string;
  /** The node could not run the task even if it were available and had room. */
  readonly IsRuledOut?: true;
  /** The node can run the task but is chosen last, because the service failed there recently. */
  readonly Note?: string;
}

/** What a failed task wrote last: untrusted text of several lines. */
export interface ApiTaskOutput {
  readonly Log: string;
  readonly HealthCheck?: string;
}

/** The start of `WaitsFor` for a task that the scheduler has not placed. The reason follows. */
export const unplacedPrefix = 'a node: ';

export interface TaskExplanation {
  readonly ID: string;
  /** `web.1`; of a global service `web.HOST`. */
  readonly Name: string;
  readonly State: string;
  readonly DesiredState: string;
  readonly Since: number;
  readonly NodeID: string;
  readonly Hostname: string;
  /** What the task waits for, or how it ended. Empty: it runs. */
  readonly WaitsFor: string;
  /** `WaitsFor`, split into a summary and advice. Absent: `WaitsFor` gives no advice. */
  readonly Outline?: Outline;
  /** How the task ended, if it has. */
  readonly Ended?: string;
  /** When the wait ends by itself, if it does. */
  readonly Until?: number;
  /** Why the task is on its node. Absent: it has no node. */
  readonly Placement?: string;
  readonly Output?: ApiTaskOutput;
  /** Why each node cannot run the task. */
  readonly Nodes?: readonly NodeFit[];
}

export interface ServiceExplanation {
  readonly ID: string;
  readonly Name: string;
  readonly Mode: string;
  readonly Running: number;
  readonly Desired: number;
  readonly Completed: number;
  /** Findings about the service as a whole. Empty: it is in its desired state. */
  readonly Findings: readonly string[];
  /** Notes about the service's schedule, autoscaling and CPU limit. Absent: it has none of them. */
  readonly Notes?: readonly string[];
  /** Tasks that do not run come first. */
  readonly Tasks: readonly TaskExplanation[];
  /** How many running tasks the list leaves out. */
  readonly More: number;
  /** The task that failed last, unless `Tasks` has it. */
  readonly LastFailure?: TaskExplanation;
  /** The task that failed last, here or in `Tasks`, with the error that findings may quote. */
  readonly LastError?: { readonly TaskID: string; readonly Err: string };
  /** Nodes without a task of a global service, with the reason. Absent: there are none. */
  readonly Nodes?: readonly NodeFit[];
  /** How many nodes the list leaves out. */
  readonly MoreNodes?: number;
}

export interface PlannedTask {
  /** `web.1`; of a global service `web.HOST`. */
  readonly Name: string;
  /** Empty: no node can run the task. */
  readonly NodeID: string;
  readonly Hostname: string;
  /** Several nodes fit, so the real task may get another. */
  readonly MayDiffer?: true;
  /** Why no node can run the task. */
  readonly Err: string;
  readonly Nodes?: readonly NodeFit[];
}

/** What an update would do; nothing was written. */
export interface Forecast {
  /** New tasks, in new slots or instead of outdated ones. */
  readonly Created: readonly PlannedTask[];
  /** How many new tasks the list leaves out. */
  readonly More: number;
  /** Tasks that stay as they are. */
  readonly Kept: number;
  /** Tasks that are replaced by new ones. */
  readonly Replaced: number;
  /** Tasks that stop without a replacement. */
  readonly Removed: number;
  /** Some tasks lack room only because they are to start before their predecessors stop. */
  readonly FitsStopFirst?: true;
  /** All old tasks that are replaced stop first, because no node has room for a new one too. */
  readonly StopsForRoom?: true;
}

/** What a change of a node would do, in sentences; nothing was written. */
export interface NodeForecast {
  /** The slots that would move together with their volumes. */
  readonly Moving?: readonly string[];
  /** The volumes whose files a removal takes out of the cluster. */
  readonly Lost?: readonly string[];
  readonly Effects: readonly string[];
  /** Warnings about tasks that would not run, and data that they would not have. */
  readonly Warnings: readonly string[];
}
