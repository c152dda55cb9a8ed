/**
 * `npm run bench -- scheduler [--rounds N --only NAME]`: the scheduler with its store, beside
 * SwarmKit's recorded figures. Prints a table for people and a JSON line per result. A figure is
 * the median of its rounds, after one round to warm up.
 */

import { parseArgs } from 'node:util';
import { getVerdict, markdown, median } from '../swarm/report.ts';
import { calibrationMs } from './calibration.ts';
import { type Case, cases, ratioGoal, scaled } from './cases.ts';
import { measure } from './run.ts';

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, only: { type: 'string' } },
});
const rounds = Number(values.rounds);
if (!Number.isSafeInteger(rounds) || rounds < 1) throw new Error(`--rounds: not a number: ${values.rounds}`);

const chosen = cases.filter(({ name }) => values.only === undefined || name === values.only);
if (chosen.length === 0) throw new Error(`--only: no such case: ${values.only}`);

const measured: { readonly one: Case; readonly ms: number }[] = [];
await measure({ name: 'warm-up', nodes: 300, tasks: 3_000, constrained: true, path: 'group' });
const calibrations: number[] = [];
for (const one of chosen) {
  const figures: number[] = [];
  for (let round = 0; round < rounds; round++) {
    calibrations.push(calibrationMs());
    figures.push(await measure(one));
  }
  measured.push({ one, ms: median(figures) ?? 0 });
  process.stderr.write(`${one.name}: ${figures.map((ms) => ms.toFixed(0)).join(', ')} ms\n`);
}

const calibration = median(calibrations) ?? 0;
const results = measured.map(({ one, ms }) => ({ one: scaled(one, calibration), ms }));
const head = ['nodes/tasks', 'SwarmKit', 'tscluster', 'ratio', 'per second', 'verdict'];
const body = results.map(({ one, ms }) => [
  one.name,
  `${one.peer} ms *`,
  `${ms.toFixed(0)} ms`,
  (ms / one.peer).toFixed(3),
  String(Math.round(one.tasks / (ms / 1000))),
  getVerdict(ms / one.peer, 'less', ratioGoal),
]);
console.log(markdown(head, body));
console.log(`\n* recorded earlier, and scaled to this machine: the calibration took ${calibration.toFixed(0)} ms\n`);
for (const { one, ms } of results) console.log(jsonLine(one, ms));

function jsonLine({ name, peer }: Case, ms: number): string {
  const result = { bench: 'scheduler', case: name, value: Number(ms.toPrecision(3)), unit: 'ms' };
  const ratio = Number((ms / peer).toPrecision(3));
  return JSON.stringify({ ...result, peer: 'SwarmKit 2.1.0', peerValue: peer, ratio, recorded: true });
}
