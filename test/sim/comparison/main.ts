/** `npm run compare`: see `usage`. Exit code 1: a list ends worse, otherwise or on a mix. 2: nothing could be compared. */
import { parseArgs } from 'node:util';
import { messageOf } from '../../../src/lib/errors.ts';
import { versionNumber } from '../../../src/lib/installation.ts';
import { lastRelease } from '../../e2e/previous-version.ts';
import { drawNewSeeds, parseSeeds } from '../seed-range.ts';
import { acceptedKinds } from './accepted.ts';
import { Build } from './build.ts';
import { type Comparison, compareList, describeComparison } from './compare.ts';
import { drawList } from './draw.ts';
import { listMixes } from './mixes.ts';

const usage = `Usage: npm run compare -- [OPTIONS]
Plays the same random lists of commands on this tree and on the last release, in the simulator.
  --seeds A..B,C       these lists (default: 1..100)
  --new                the 500 new lists of this version
  --seed N             one list, with the transcripts of both builds
  --base COMMIT        in place of the last release; no difference is then accepted
  --candidate COMMIT   in place of this tree`;
const newListCount = 500;

const print = (text: string) => void process.stdout.write(`${text}\n`);

function describeCounts(names: readonly string[]): string {
  return [...new Set(names)].map((name) => `${names.filter((one) => one === name).length} ${name}`).join(', ');
}

function printSummary(comparisons: ReadonlyMap<number, Comparison>, failed: readonly number[]): void {
  const all = [...comparisons.values()];
  for (const { name, reason } of acceptedKinds) {
    const seeds = [...comparisons].flatMap(([seed, { accepted }]) => (accepted.includes(name) ? seed : []));
    if (seeds.length > 0) print(`accepted: ${name} (${seeds}). ${reason}`);
  }
  const cut = [...comparisons].flatMap(([seed, { base, candidate }]) =>
    base.failure && candidate.failure ? seed : [],
  );
  if (cut.length > 0) print(`both builds hang or break an invariant in ${cut}`);
  const [before, now] = (['base', 'candidate'] as const).map(
    (build) => all.filter((one) => listMixes(one.list, one[build]).length > 0).length,
  );
  print(`a rollback leaves an unnamed mix of releases in ${now} lists, and on the base in ${before}`);
  print(`${all.length} lists: ${describeCounts(all.map(({ verdict }) => verdict))}`);
  if (failed.length > 0) print(`failed: --seeds ${failed}`);
}

async function main(): Promise<void> {
  const [text, flag] = [{ type: 'string' }, { type: 'boolean' }] as const;
  const { values } = parseArgs({
    options: { seeds: text, seed: text, base: text, candidate: text, new: flag, help: flag },
  });
  if (values.help) return print(usage);
  const seeds = values.new
    ? parseSeeds(drawNewSeeds(versionNumber)).slice(0, newListCount)
    : (values.seed ?? values.seeds ?? '1..100').split(',').flatMap(parseSeeds);
  const builds = await Promise.all([Build.prepare(values.base ?? lastRelease), Build.prepare(values.candidate)]);
  const comparisons = new Map<number, Comparison>();
  const failed: number[] = [];
  try {
    for (const seed of seeds) {
      const comparison = await compareList(drawList(seed), builds, values.base === undefined ? acceptedKinds : []);
      comparisons.set(seed, comparison);
      if (comparison.open.length > 0) failed.push(seed);
      if (values.seed !== undefined)
        for (const [at, name] of ['the base', 'now'].entries())
          print(`== ${name}\n${(await builds[at].play(comparison.list)).transcript.join('\n')}\n`);
      if (comparison.open.length > 0 || values.seed !== undefined)
        print(`list ${seed}: ${comparison.verdict}\n${describeComparison(comparison)}\n`);
    }
  } finally {
    for (const build of builds) build.close();
  }
  printSummary(comparisons, failed);
  process.exitCode = failed.length > 0 ? 1 : 0;
}

await main().catch((error: unknown) => {
  console.error(`compare: ${messageOf(error)}`);
  process.exitCode = 2;
});
