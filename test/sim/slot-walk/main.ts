/**
 * `npm run walk -- --seeds A..B` plays a range of slot walks on one core, and `--seed N` prints each
 * step of one. Exit code 1: at least one walk failed.
 */
import { parseArgs } from 'node:util';
import { parseSeeds } from '../seed-range.ts';
import { playWalk } from './walk.ts';

const { values } = parseArgs({ options: { seed: { type: 'string' }, seeds: { type: 'string' } } });
const print = (line: string) => void process.stdout.write(`${line}\n`);
const seeds = parseSeeds(values.seed ?? values.seeds ?? '1..1000');
const began = process.cpuUsage();
let passed = 0;
for (const seed of seeds) {
  const failure = await playWalk(seed, values.seed === undefined ? undefined : print);
  if (failure === undefined) passed += 1;
  else print(`walk ${seed} failed: ${failure}`);
}
const { user, system } = process.cpuUsage(began);
print(`${passed} of ${seeds.length} walks passed; ${Math.round((user + system) / 1000 / seeds.length)} ms of CPU each`);
process.exitCode = passed < seeds.length ? 1 : 0;
