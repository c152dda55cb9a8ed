/** The seeds that the suites run, in groups of one test each. */
import { World, type WorldOptions } from './world.ts';

const perTest = 20;

export interface SeedGroup {
  readonly name: string;
  readonly seeds: readonly number[];
}

export function optionsOf(seed: number): WorldOptions {
  return { hasAgentOnManager: seed % 3 === 0, hasOperator: seed % 5 < 2, changesDataPath: seed % 5 === 4 };
}

/** Every `step`th seed from `first` to `last`. */
export function seedGroups(first: number, last: number, step = 1): readonly SeedGroup[] {
  const groups: SeedGroup[] = [];
  for (let from = first; from <= last; from += perTest * step) {
    const seeds = Array.from({ length: perTest }, (_, at) => from + at * step).filter((seed) => seed <= last);
    groups.push({ name: `${from} to ${seeds.at(-1)}`, seeds });
  }
  return groups;
}

/** One line per seed that failed, with the command that replays it. */
export async function failures(seeds: readonly number[]): Promise<readonly string[]> {
  const failed: string[] = [];
  for (const seed of seeds) {
    try {
      await new World(seed, optionsOf(seed)).simulate();
    } catch (error) {
      failed.push(`npm run sim -- --seed ${seed} --trace: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
  return failed;
}
