/** What a seed stands for, and how it is played. */
import { makeSmallWorld, playAlone } from './operator/data/alone.ts';
import { makeRemovalWorld, Removals } from './removals.ts';
import { type PoorAdvice, SimulationFailure } from './violations.ts';
import { World, type WorldOptions } from './world.ts';

export interface Result {
  /** With the command that repeats it. */
  readonly failure: string | undefined;
  /** Of the invariant that has failed. */
  readonly kind: string | undefined;
  readonly poorAdvice: readonly PoorAdvice[];
  /** It has met the known limit of a new image's filled `VOLUME`. */
  readonly hasHiddenFiles?: boolean;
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

interface PlayOptions extends WorldOptions {
  /** False: poor advice after a recovery of the cluster is only counted. */
  readonly isStrict?: boolean;
}

export async function play(seed: number, given: PlayOptions = {}): Promise<Result> {
  const { isStrict = true, isDataOnly = false, ...options } = given;
  const poorAdvice: PoorAdvice[] = [];
  const onPoorAdvice = (advice: PoorAdvice) => void poorAdvice.push(advice);
  const world = isDataOnly
    ? makeSmallWorld(seed, options)
    : new World(seed, { ...optionsOf(seed), ...options, ...(!isStrict && { onPoorAdvice }) });
  const error = await (isDataOnly ? playAlone(world, seed) : world.simulate()).then(() => undefined, toFailure);
  const replay = `npm run sim -- --seed ${seed}${isDataOnly ? ' --data' : isStrict ? ' --strict' : ''} --trace`;
  const failure = error && `seed ${seed} failed [${error.kind}] ${error.message}\n  replay: ${replay}`;
  const overlaps = [...(world.operator?.overlaps.seen ?? [])].map((pair) => pair.join(' and '));
  return { failure, kind: error?.kind, poorAdvice, overlaps, hasHiddenFiles: world.tokens.hasHiddenFiles };
}

/** Plays a seed of `removals.ts`. */
export async function playRemovals(seed: number, options: WorldOptions = {}): Promise<Result> {
  const error = await new Removals(makeRemovalWorld(seed, options), seed).play().then(() => undefined, toFailure);
  const replay = `npm run sim -- --seed ${seed} --removals --trace`;
  const failure = error && `seed ${seed} failed [${error.kind}] ${error.message}\n  replay: ${replay}`;
  return { failure, kind: error?.kind, poorAdvice: [], overlaps: [] };
}

function toFailure(error: unknown): SimulationFailure {
  if (error instanceof SimulationFailure) return error;
  return new SimulationFailure(String(error instanceof Error ? error.stack : error), 'exception');
}
