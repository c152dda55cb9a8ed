/** What a seed stands for, and how it is played. */
import { SimulationFailure, World, type WorldOptions } from './world.ts';

export interface Result {
  /** With the command that repeats it. */
  readonly failure: string | undefined;
  /** The pairs of operations that have overlapped. */
  readonly overlaps: readonly string[];
}

export function optionsOf(seed: number): WorldOptions {
  return {
    hasAgentOnManager: seed % 3 === 0,
    hasOperator: seed % 5 < 2,
    changesDataPath: seed % 5 === 4,
    staysAway: seed % 50 === 41,
  };
}

/** The first seeds with an operator, or the first without. */
export function firstSeeds(count: number, hasOperator: boolean): readonly number[] {
  const seeds: number[] = [];
  for (let seed = 1; seeds.length < count; seed++) if (optionsOf(seed).hasOperator === hasOperator) seeds.push(seed);
  return seeds;
}

export async function play(seed: number, options: WorldOptions = {}): Promise<Result> {
  const world = new World(seed, { ...optionsOf(seed), ...options });
  const failure = await world.simulate().then(
    () => undefined,
    (error: unknown) => {
      const reason = error instanceof SimulationFailure ? error.message : error instanceof Error ? error.stack : error;
      return `seed ${seed} failed ${String(reason)}\n  replay: npm run sim -- --seed ${seed} --trace`;
    },
  );
  const overlaps = [...(world.operator?.overlaps.seen ?? [])].map((pair) => pair.join(' and '));
  return { failure, overlaps };
}
