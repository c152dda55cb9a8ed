/** A run of task moves that spreads tasks evenly again. The cluster object keeps the last run. */

export interface RebalanceMove {
  readonly TaskID: string;
  /** The task's name, as in `web.1`. */
  readonly Name: string;
  readonly NodeID: string;
  /** Hostnames. */
  readonly From: string;
  readonly To: string;
}

export interface RebalancePlan {
  readonly Moves: readonly RebalanceMove[];
  /** Services that stay as they are, with the reason. */
  readonly Skipped: readonly { readonly Name: string; readonly Reason: string }[];
}

export interface Rebalancing {
  /** Counts the runs of the cluster. */
  readonly Number: number;
  readonly Moves: readonly RebalanceMove[];
  /** How many of the moves are complete. */
  readonly Done: number;
  /** The new task of the move that is under way. */
  readonly TaskID?: string;
  /** The leader began the run without a user's request. */
  readonly Unasked?: true;
  /** Why the run stopped before its end. */
  readonly Err?: string;
}

/** The most moves of one run. */
export const movesMax = 200;

export function isUnderWay(run: Rebalancing | undefined): boolean {
  return run !== undefined && run.Err === undefined && run.Done < run.Moves.length;
}

export function runAfter(last: Rebalancing | undefined, moves: readonly RebalanceMove[]): Rebalancing {
  return { Number: (last?.Number ?? 0) + 1, Moves: moves, Done: 0 };
}

export function describeSkipped({ Name, Reason }: RebalancePlan['Skipped'][number]): string {
  return `${Name} is not moved, because ${Reason}`;
}

export function moveText({ Name, From, To }: RebalanceMove): string {
  return `${Name} from ${From} to ${To}`;
}
