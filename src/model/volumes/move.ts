/** The move of local volumes from one node to another: `design/volumes.md`. */
import type { StoreObject } from '../store-object.ts';

/**
 * `copying`: the tasks still run. `stopping`: they stop. `verifying`: the remaining files are sent,
 * and both copies are compared. `switched`: the target has the current copy, and has yet to be told
 * so. `undoing`: the source keeps the current copy, and has yet to be told so.
 */
export type MovePhase = 'copying' | 'stopping' | 'verifying' | 'switched' | 'done' | 'undoing' | 'failed';

/** What a move takes, from which node and to which. */
export interface MoveSpec {
  /** A move takes several volumes if a task has several. */
  readonly volumes: readonly string[];
  /** Ids of nodes. */
  readonly from: string;
  readonly to: string;
  /** The slots that move with them, e.g. `db.1`. */
  readonly slots: readonly string[];
}

export interface Move extends StoreObject, MoveSpec {
  readonly phase: MovePhase;
  /** A drain or a constraint began the move, so the move ends when that reason does. */
  readonly isAutomatic: boolean;
  /** The move began before a recovery, so the nodes may have got further than `phase` says. */
  readonly isRecovered?: true;
  readonly progress?: MoveProgress;
  /** Why the move is undone or has failed. */
  readonly error?: string;
}

export interface MoveProgress {
  readonly sentBytes: number;
  /** The size of the volumes whose transfer has begun. 0: unknown. */
  readonly totalBytes: number;
}

/** A move as clients get it. */
export interface MoveDocument {
  /** Empty in a dry run, and if there is nothing to move. */
  readonly ID: string;
  readonly Volumes: readonly string[];
  /** Hostnames. */
  readonly From: string;
  readonly To: string;
  /** The slots that stop and start again, e.g. `db.1`. */
  readonly Tasks: readonly string[];
  readonly Phase: MovePhase | 'planned';
  /** The move's state in a sentence. */
  readonly Message: string;
  readonly SentBytes: number;
  readonly TotalBytes: number;
  /**
   * After the move: a task of `Tasks` that does not run yet. `Err` is empty while the task may
   * still start.
   */
  readonly Unstarted?: { readonly Task: string; readonly Err: string };
}

export function hasEnded(phase: MoveDocument['Phase']): boolean {
  return phase === 'done' || phase === 'failed';
}
