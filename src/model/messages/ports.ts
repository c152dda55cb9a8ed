/**
 * What a manager asks a node about published ports, and the answer. A node examines them only when
 * it is asked, so they cause no work at rest and no write of Raft.
 */
import type { Listener } from '../task.ts';

/** The most tasks in one question. */
export const portQuestionsMax = 500;

export interface PortQuestion {
  readonly taskId: string;
  /** The TCP ports of the container to which published ports lead. */
  readonly ports: readonly number[];
}

/**
 * What a node has found for one task. The node sends no finding for a task that it cannot judge.
 */
export interface PortFinding {
  readonly taskId: string;
  /** Where the task listens instead, if it refuses all the ports. Absent: it accepts one. */
  readonly elsewhere?: readonly Listener[];
}
