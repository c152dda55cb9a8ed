/** Decides which parts of the release check run, and in which order. */
import type { Part } from './parts.ts';

/** How a part's last run ended. */
export interface Outcome {
  /** The hash of the files that the part depends on. */
  readonly key: string;
  readonly hasPassed: boolean;
  readonly seconds: number;
}

/** By the part's name. */
export type Records = Readonly<Record<string, Outcome>>;

/** In the order of running. A part is `due` if it never ran, or has passed only on other files. */
const states = ['failed', 'due', 'passed'] as const;

export interface Step {
  readonly part: Part;
  readonly state: (typeof states)[number];
}

function getState(outcome: Outcome | undefined, key: string): Step['state'] {
  if (outcome === undefined) return 'due';
  // Whatever its key: a mend changes that, and the mended part is the one to hear of first.
  if (!outcome.hasPassed) return 'failed';
  return outcome.key === key ? 'passed' : 'due';
}

/** Gives each part its state, and puts the failed ones first. */
export function planSteps(parts: readonly Part[], records: Records, keyOf: (part: Part) => string): readonly Step[] {
  const steps = parts.map((part) => ({ part, state: getState(records[part.name], keyOf(part)) }));
  return states.flatMap((state) => steps.filter((step) => step.state === state));
}

/** Picks the named parts, or all if none is named. Errors: a name is unknown. */
export function chooseParts(parts: readonly Part[], names: readonly string[]): readonly Part[] {
  const known = parts.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`"${unknown}" is no part: use --list, or any of ${known.join(', ')}`);
  return names.length === 0 ? parts : parts.filter(({ name }) => names.includes(name));
}
