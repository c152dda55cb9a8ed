/**
 * `npm run sim -- --seed N [--trace]` replays one run, `--seeds A..B` a range. `--operator` runs
 * only the seeds that have one. `--jobs` is the number of processes, by default one for each core.
 * Exit code 1: at least one seed failed.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { realClock } from '../../src/lib/real.ts';
import { optionsOf, play, type Result } from './seeds.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    jobs: { type: 'string', default: String(availableParallelism()) },
    trace: { type: 'boolean', default: false },
    operator: { type: 'boolean', default: false },
  },
});
const print = (line: string) => void process.stdout.write(`${line}\n`);
const options = values.trace ? { onTrace: print } : {};

if (process.send === undefined) await playAll();
else process.on('message', (seed: number) => void play(seed, options).then((result) => process.send?.(result)));

async function playAll(): Promise<void> {
  const seeds = range(values.seeds ?? values.seed ?? '1..100').filter(
    (seed) => !values.operator || optionsOf(seed).hasOperator,
  );
  if (!/^[1-9]\d*$/.test(values.jobs)) throw new Error(`not a number of jobs: ${values.jobs}`);
  // The lines of two traces would mix.
  const jobs = values.trace ? 1 : Math.min(Number(values.jobs), seeds.length);
  const began = realClock.monotonic();
  const results: Result[] = [];
  const work = async (run: (seed: number) => Promise<Result>) => {
    for (let seed = seeds.shift(); seed !== undefined; seed = seeds.shift()) {
      const result = await run(seed);
      results.push(result);
      if (result.failure !== undefined) print(result.failure);
    }
  };
  if (jobs === 1) await work((seed) => play(seed, options));
  else await Promise.all(Array.from({ length: jobs }, () => inChild(work)));
  const passed = results.filter(({ failure }) => failure === undefined).length;
  const perMinute = Math.round((results.length * 60_000) / (realClock.monotonic() - began));
  print(`${passed} of ${results.length} seeds passed; ${perMinute} seeds per minute`);
  process.exitCode = passed < results.length ? 1 : 0;
}

async function inChild(work: (run: (seed: number) => Promise<Result>) => Promise<void>): Promise<void> {
  const child = fork(fileURLToPath(import.meta.url), process.argv.slice(2));
  const ended = new AbortController();
  child.once('exit', () => ended.abort(new Error('a process of the simulator has ended early')));
  await work(async (seed) => {
    child.send(seed);
    const [result] = await once(child, 'message', { signal: ended.signal });
    return result;
  });
  child.disconnect();
}

function range(text: string): number[] {
  const match = /^(\d+)(?:\.\.(\d+))?$/.exec(text);
  const [first, last] = [Number(match?.[1]), Number(match?.[2] ?? match?.[1])];
  if (!(first <= last)) throw new Error(`not a seed or a range A..B: ${text}`);
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}
