/**
 * `npm run bench -- tunnel`: what the encrypted data path costs. Prints a table and a JSON line per
 * result. Needs root.
 */
import { getVerdict } from '../swarm/report.ts';
import { measureTunnel } from './measure.ts';
import type { Result } from './result.ts';

const results: Result[] = [];

function say(result: Result): void {
  results.push(result);
  process.stderr.write(`${describe(result).join('  ')}\n`);
}

function describe({ case: name, value, unit, ratio, goal, note }: Result): string[] {
  const figure = value >= 100 ? String(Math.round(value)) : value.toPrecision(3);
  const verdict = goal === undefined ? '' : ` (goal ≥ ${goal}×: ${getVerdict(ratio ?? 0, 'more', goal)})`;
  const compared = ratio === undefined ? '' : `${ratio.toFixed(2)}×${verdict}`;
  return [name, `${figure} ${unit}`, compared, note ?? ''];
}

await measureTunnel(say);

process.stdout.write('\n| what | figure | compared | |\n|---|---|---|---|\n');
for (const result of results) process.stdout.write(`| ${describe(result).join(' | ')} |\n`);
process.stdout.write('\n');
for (const { case: name, value, unit, ratio } of results) {
  const line = { bench: 'tunnel', case: name, value, unit, ...(ratio === undefined ? {} : { ratio }) };
  process.stdout.write(`${JSON.stringify(line)}\n`);
}
process.exit(0);
