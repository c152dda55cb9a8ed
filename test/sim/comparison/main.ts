/** `npm run compare`: see `usage`. Exit code 1: a list ends worse or otherwise, or fails a check. 2: nothing could be compared. */
import { parseArgs } from 'node:util';
import { messageOf } from '../../../src/lib/errors.ts';
import { versionNumber } from '../../../src/lib/installation.ts';
import { lastRelease } from '../../e2e/previous-version.ts';
import { drawNewSeeds, parseSeeds } from '../seed-range.ts';
import { acceptedKinds } from './accepted.ts';
import { Build } from './build.ts';
import { type Comparison, compareList, describeComparison } from './compare.ts';
import { drawList } from './draw.ts';
import { catchUpLine } from './list.ts';
import { listCommands, listRefusals } from './timeline.ts';

const usage = `Usage: npm run compare -- [OPTIONS]
Plays the same random lists of commands on this tree and on the last release, in the simulator.
  --seeds A..B,C       these lists (default: 1..100)
  --new N              the first N of the 1,000 new lists of this version
  --seed N             one list, with the transcripts of both builds
  --alone              only the checks of this tree, which takes half the time
  --base COMMIT        in place of the last release; no difference is then accepted
  --candidate COMMIT   in place of this tree`;

type Comparisons = ReadonlyMap<number, Comparison>;

const print = (text: string) => void process.stdout.write(`${text}\n`);

function describeCounts(names: readonly string[]): string {
  return [...new Set(names)].map((name) => `${names.filter((one) => one === name).length} ${name}`).join(', ');
}

function listSeeds(comparisons: Comparisons, holds: (comparison: Comparison) => boolean): number[] {
  return [...comparisons].flatMap(([seed, comparison]) => (holds(comparison) ? seed : []));
}

function printDifferences(comparisons: Comparisons): void {
  for (const { name, reason } of acceptedKinds) {
    const seeds = listSeeds(comparisons, ({ accepted }) => accepted.includes(name));
    if (seeds.length > 0) print(`accepted in ${seeds.length} lists: ${name} (${seeds}). ${reason}`);
  }
  const outages = listSeeds(comparisons, ({ hasAcceptedOutage }) => hasAcceptedOutage);
  print(`accepted outages: ${outages.length}${outages.length > 0 ? ` (${outages})` : ''}`);
  const [before, now] = ['base', 'candidate'].map(
    (build) => listSeeds(comparisons, (one) => one[build].outcomes.flatMap(listRefusals).length > 0).length,
  );
  print(`the user repeats a refused command in ${now} lists, and on the base in ${before}`);
  const [behindBefore, behind] = ['base', 'candidate'].map((build) =>
    listSeeds(comparisons, (one) => listCommands(one[build]).some(({ line }) => line === catchUpLine)),
  );
  print(
    `a service is down until the user repeats a password in ${behind.length} lists (${behind}), and on the base in ${behindBefore.length}`,
  );
  print(`${comparisons.size} lists: ${describeCounts([...comparisons.values()].map(({ verdict }) => verdict))}`);
}

function printChecks(comparisons: Comparisons): void {
  const all = [...comparisons.values()];
  const deploys = all.flatMap(({ candidate }) => listCommands(candidate)).filter(({ file }) => file !== undefined);
  const checks = all.flatMap(({ findings }) => [...new Set(findings.map(({ check }) => check))]);
  print(
    `checked ${deploys.length} deploys in ${all.length} lists; lists that fail: ${describeCounts(checks) || 'none'}`,
  );
}

async function main(): Promise<void> {
  const [text, flag] = [{ type: 'string' }, { type: 'boolean' }] as const;
  const { values } = parseArgs({
    options: { seeds: text, seed: text, base: text, candidate: text, new: text, alone: flag, help: flag },
  });
  if (values.help) return print(usage);
  const seeds = values.new
    ? parseSeeds(drawNewSeeds(versionNumber, values.new))
    : (values.seed ?? values.seeds ?? '1..100').split(',').flatMap(parseSeeds);
  const commits = values.alone ? [values.candidate] : [values.base ?? lastRelease, values.candidate];
  const builds = await Promise.all(commits.map((commit) => Build.prepare(commit)));
  const comparisons = new Map<number, Comparison>();
  const failed: number[] = [];
  try {
    for (const seed of seeds) {
      const comparison = await compareList(drawList(seed), builds, values.base === undefined ? acceptedKinds : []);
      comparisons.set(seed, comparison);
      const hasFailed = comparison.open.length + comparison.findings.length > 0;
      if (hasFailed) failed.push(seed);
      if (values.seed !== undefined)
        for (const build of builds)
          print(
            `== ${build === builds.at(-1) ? 'now' : 'the base'}\n${(await build.play(comparison.list)).transcript.join('\n')}\n`,
          );
      if (hasFailed || values.seed !== undefined)
        print(
          `list ${seed}: ${comparison.findings.length > 0 ? 'fails a check' : comparison.verdict}\n${describeComparison(comparison)}\n`,
        );
    }
  } finally {
    for (const build of builds) build.close();
  }
  if (!values.alone) printDifferences(comparisons);
  printChecks(comparisons);
  if (failed.length > 0) print(`failed: --seeds ${failed}`);
  process.exitCode = failed.length > 0 ? 1 : 0;
}

await main().catch((error: unknown) => {
  console.error(`compare: ${messageOf(error)}`);
  process.exitCode = 2;
});
