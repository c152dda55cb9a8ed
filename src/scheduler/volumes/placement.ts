/** The types that describe where a task has to go for its volumes. */

import { defined } from '../../lib/defined.ts';
import type { Task } from '../../model/objects.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { WaitReason } from '../../model/task.ts';
import type { ClusterView } from '../../model/view.ts';
import type { MoveSpec } from '../../model/volumes/move.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { ClusterIndex } from '../cluster-index.ts';
import type { NodeInfo } from '../node-info.ts';
/**
 * The node that was chosen for each volume, as long as the store does not have the volume's claim.
 */
export type PlannedHomes = Map<string, string>;

export interface PlacementContext {
  readonly view: ClusterView;
  readonly index: ClusterIndex;
  readonly now: number;
  /** Absent: the service was removed. */
  readonly spec: ServiceSpec | undefined;
  readonly planned?: PlannedHomes;
  /**
   * The placement will be carried out. Without this field it is a forecast, which leaves out the
   * waits that end by themselves.
   */
  readonly isFinal?: true;
}

/** A pending task, and the slot whose volumes it needs. */
export interface PlacementRequest extends PlacementContext {
  readonly task: Task;
  readonly consumer: VolumeConsumer;
}

/** Where a task goes for its volumes. `wait` overrules the rest. Empty: any node will do. */
export interface VolumePlacement {
  /** The node with the task's files. */
  readonly info?: NodeInfo;
  /** The nodes on which the task's new volumes may begin. */
  readonly among?: readonly NodeInfo[];
  readonly wait?: VolumeWait;
  /** The task as it goes back to a node that its volume failed to leave. */
  readonly returning?: Task;
  /** The volumes whose files the task leaves behind, as its failover delay allows. */
  readonly leavesBehind?: readonly string[];
}

/** Why a task stays pending for its volumes, and for how long. */
export interface VolumeWait {
  readonly err: string;
  /** End of the wait, in ms since the epoch, or `forever`. */
  readonly until: number;
  readonly waitsFor: WaitReason;
  /** The move that would end the wait, and that has not begun. */
  readonly neededMove?: MoveSpec;
  /**
   * Selects the advice. `reports`: nodes are silent after a recovery. `loss`: the files are out of
   * reach. `refusal`: their living node does not take the task. `split`: the task's volumes are on
   * two nodes. `leftover`: a move has left a copy where a new volume would begin.
   */
  readonly cause?: 'reports' | 'loss' | 'refusal' | 'split' | 'leftover';
  /** Why the volume cannot follow the task. */
  readonly obstacle?: string;
}

export interface WaitingTask extends VolumeWait {
  readonly task: Task;
}

export const forever = Number.POSITIVE_INFINITY;

/** Returns a wait without end for this copy. */
export function waitForCopy(
  { volume, node }: Pick<VolumeCopy, 'volume' | 'node'>,
  err: string,
  cause?: VolumeWait['cause'],
): VolumeWait {
  return { err, until: forever, waitsFor: { code: 'volume', volume, nodeId: node.id }, ...defined({ cause }) };
}
