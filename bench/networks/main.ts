/**
 * Networks, measured: `npm run bench -- networks [driver|cluster|tunnel]`. Prints a table and a
 * JSON line per result. Needs root.
 */
import { judge } from '../swarm/report.ts';
import { measureCluster } from './cluster.ts';
import { measureDriver } from './driver.ts';
import type { Result } from './result.ts';
import { measureTunnel } from './tunnel.ts';

const results: Result[] = [];

function say(result: Result): void {
  results.push(result);
  process.stderr.write(`${describe(result).join('  ')}\n`);
}

function describe({ case: name, value, unit, ratio, goal, note }: Result): string[] {
  const figure = value >= 100 ? String(Math.round(value)) : value.toPrecision(3);
  const verdict = goal === undefined ? '' : ` (goal ≥ ${goal}×: ${judge(ratio ?? 0, 'more', goal)})`;
  const compared = ratio === undefined ? '' : `${ratio.toFixed(2)}×${verdict}`;
  return [name, unit === '1/s' ? `${figure}/s` : `${figure} ${unit}`, compared, note ?? ''];
}

const [only] = process.argv.slice(2);
const parts = { driver: measureDriver, cluster: measureCluster, tunnel: measureTunnel };
if (only !== undefined && !(only in parts)) throw new Error(`"${only}" is none of ${Object.keys(parts).join(', ')}`);
for (const [name, measure] of Object.entries(parts)) if ((only ?? name) === name) await measure(say);

process.stdout.write('\n| what | figure | compared | |\n|---|---|---|---|\n');
for (const result of results) process.stdout.write(`| ${describe(result).join(' | ')} |\n`);
process.stdout.write('\n');
for (const { case: name, value, unit, ratio } of results) {
  const line = { bench: 'networks', case: name, value, unit, ...(ratio === undefined ? {} : { ratio }) };
  process.stdout.write(`${JSON.stringify(line)}\n`);
}
process.exit(0);
