/** `npm run sim`: plays seeds of the simulated cluster. Exit code 1: at least one has failed. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { installedPath } from '../../src/lib/installation.ts';
import { realClock } from '../../src/lib/real.ts';
import { drawNewSeeds, parseSeeds } from './seed-range.ts';
import { optionsOf, playRemovals, play as playWorld, type Result } from './seeds.ts';

/** Node.js keeps signals of `AbortSignal.any` that have a listener, and with them each world. */
const seedsPerProcess = 100;

const usage = `Usage: npm run sim -- [OPTIONS]

  --seed N      replay one seed
  --seeds A..B  play a range (default 1..100)
  --new N       play the first N of the 1,000 new seeds of the version in package.json
  --operator    play only the seeds that have an operator
  --data        let only the operator who changes mounts act, on a small cluster without faults
  --removals    only remove volumes, while nodes fall silent and leaders change
  --jobs N      use this many processes (default one for each core)
  --trace       print what happens
  --strict      fail on poor advice after a recovery, as CI does, instead of counting it
  --overlaps    list the seeds on which each pair of operations has met`;

const { values } = parseArgs({
  options: {
    help: { type: 'boolean', default: false },
    seed: { type: 'string' },
    seeds: { type: 'string' },
    new: { type: 'string' },
    jobs: { type: 'string', default: String(availableParallelism()) },
    trace: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    overlaps: { type: 'boolean', default: false },
    data: { type: 'boolean', default: false },
    removals: { type: 'boolean', default: false },
    operator: { type: 'boolean', default: false },
  },
});
const play = values.removals ? playRemovals : playWorld;
const print = (line: string) => void process.stdout.write(`${line}\n`);
const options = { isStrict: values.strict, isDataOnly: values.data, ...(values.trace && { onTrace: print }) };

if (values.help) print(usage);
else if (process.send === undefined) await playAll();
else process.on('message', (seed: number) => void play(seed, options).then((result) => process.send?.(result)));

function chooseRange(): string {
  const named = values.seeds ?? values.seed;
  if (values.new === undefined) return named ?? '1..100';
  if (named !== undefined) throw new Error('--new chooses the seeds itself: leave out --seed and --seeds');
  const { version } = JSON.parse(readFileSync(installedPath('package.json'), 'utf8'));
  const range = drawNewSeeds(version, values.new);
  print(
    `the new seeds of ${version}: npm run sim -- ${values.data ? '--data ' : values.removals ? '--removals ' : ''}--seeds ${range}`,
  );
  return range;
}

async function playAll(): Promise<void> {
  const seeds = parseSeeds(chooseRange()).filter((seed) => !values.operator || optionsOf(seed).hasOperator);
  if (!/^[1-9]\d*$/.test(values.jobs)) throw new Error(`not a number of jobs: ${values.jobs}`);
  // The lines of two traces would mix.
  const jobs = values.trace ? 1 : Math.min(Number(values.jobs), seeds.length);
  const began = realClock.monotonic();
  const results = new Map<number, Result>();
  const note = (seed: number, result: Result) => {
    results.set(seed, result);
    for (const { family, text } of result.poorAdvice)
      print(`seed ${seed} gets poor advice [${family}] ${text.replaceAll('\n', '; ')}`);
    if (result.failure !== undefined) print(result.failure);
  };
  if (jobs === 1 && seeds.length <= seedsPerProcess) for (const seed of seeds) note(seed, await play(seed, options));
  else await Promise.all(Array.from({ length: jobs }, () => playInChildren(seeds, note)));
  printFamilies(results);
  const passed = [...results.values()].filter(({ failure }) => failure === undefined).length;
  const perMinute = Math.round((results.size * 60_000) / (realClock.monotonic() - began));
  print(`${passed} of ${results.size} seeds passed; ${perMinute} seeds per minute`);
  process.exitCode = passed < results.size ? 1 : 0;
}

function printFamilies(results: ReadonlyMap<number, Result>): void {
  const findings = [...results].flatMap(([seed, { kind, poorAdvice, overlaps, hasHiddenFiles }]) => {
    const titles = new Set(poorAdvice.map(({ family }) => `poor advice [${family}]`));
    if (kind !== undefined) titles.add(`failed [${kind}]`);
    if (hasHiddenFiles) titles.add('known limit [a filled VOLUME hides files]');
    if (values.overlaps) for (const pair of overlaps) titles.add(`overlap [${pair}]`);
    return [...titles].map((title) => ({ title, seed }));
  });
  for (const [title, members] of Map.groupBy(findings, (one) => one.title))
    print(`${title}: ${members.length} (${members.map(({ seed }) => seed).join(', ')})`);
}

/** Takes seeds off the list until it is empty, with one process after the other. */
async function playInChildren(seeds: number[], note: (seed: number, result: Result) => void): Promise<void> {
  while (seeds.length > 0) {
    const child = fork(fileURLToPath(import.meta.url), process.argv.slice(2));
    for (let count = 0; count < seedsPerProcess && child.connected; count++) {
      const seed = seeds.shift();
      if (seed === undefined) break;
      note(seed, await playIn(child, seed));
    }
    if (child.connected) child.disconnect();
  }
}

/** Has the child play the seed. If the child dies, only that seed fails. */
async function playIn(child: ChildProcess, seed: number): Promise<Result> {
  const answered = new AbortController();
  child.send(seed);
  const [result] = await Promise.race(
    ['message', 'disconnect'].map((event) => once(child, event, { signal: answered.signal })),
  );
  answered.abort();
  const failure = `seed ${seed} failed [crash]: its process has ended`;
  return result ?? { failure, kind: 'crash', poorAdvice: [], overlaps: [] };
}
