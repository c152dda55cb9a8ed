/**
 * What is measured, and what SwarmKit 2.1.0 needed for it (Go 1.19, two shared cores, store but no
 * Raft; recorded).
 */

export interface Case {
  readonly name: string;
  readonly nodes: number;
  readonly tasks: number;
  /** Only every third node will do. */
  readonly constrained: boolean;
  /**
   * `group`: one service, as users have it. `one-off`: every task is of a service of its own, as
   * SwarmKit's benchmark has it.
   */
  readonly path: 'group' | 'one-off';
  /** SwarmKit's time, ms. */
  readonly peer: number;
}

/** Of SwarmKit's time. */
export const ratioGoal = 1 / 2;

const group = { constrained: false, path: 'group' } as const;
const constrained = { constrained: true, path: 'one-off' } as const;
const oneOff = { constrained: false, path: 'one-off' } as const;

export const cases: readonly Case[] = [
  { ...group, name: '1k/1k', nodes: 1_000, tasks: 1_000, peer: 89 },
  { ...group, name: '1k/10k', nodes: 1_000, tasks: 10_000, peer: 490 },
  { ...group, name: '1k/100k', nodes: 1_000, tasks: 100_000, peer: 5_690 },
  { ...group, name: '100k/1k', nodes: 100_000, tasks: 1_000, peer: 280 },
  { ...oneOff, name: '1k/1k one-off', nodes: 1_000, tasks: 1_000, peer: 82 },
  { ...oneOff, name: '1k/10k one-off', nodes: 1_000, tasks: 10_000, peer: 631 },
  { ...constrained, name: '1k/1k one-off constrained', nodes: 1_000, tasks: 1_000, peer: 103 },
  { ...constrained, name: '1k/10k one-off constrained', nodes: 1_000, tasks: 10_000, peer: 766 },
];

/** The calibration's time on a machine on which SwarmKit needs the times above (../README.md). */
const recordedCalibrationMs = 120;
/** SwarmKit waits so long for more tasks, on every machine. */
const debounceMs = 50;

/** The case with SwarmKit's time on a machine where the calibration takes `calibrationMs`. */
export function scaled(one: Case, calibrationMs: number): Case {
  return { ...one, peer: Math.round(debounceMs + ((one.peer - debounceMs) * calibrationMs) / recordedCalibrationMs) };
}
