/**
 * What a backup costs. Each argument is `ROW` or `ROW=GB`. Without any, all rows run. `--rounds`
 * replaces the three rounds. Needs root, a build, PostgreSQL and 30 GB of disk.
 */
import { loadavg } from 'node:os';
import { parseArgs } from 'node:util';
import { pauseOfPostgres } from './backup-pauses.ts';
import { transfers } from './backup-transfers.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { rounds: { type: 'string', default: '3' } },
});
const rounds = Number(values.rounds);
if (!Number.isInteger(rounds) || rounds < 1) throw new Error(`--rounds wants a count, not "${values.rounds}"`);

const rows = new Map<string, { readonly size: number; run(size: number): Promise<void> }>([
  ['large', { size: 1, run: (gb) => transfers(gb, rounds) }],
  ['ext4', { size: 2, run: (gb) => pauseOfPostgres('ext4', gb, rounds) }],
  ['xfs', { size: 10, run: (gb) => pauseOfPostgres('xfs', gb, rounds) }],
]);

const chosen = (positionals.length > 0 ? positionals : [...rows.keys()]).map((argument) => {
  const [name = '', given] = argument.split('=');
  const row = rows.get(name);
  const size = Number(given ?? row?.size);
  if (row !== undefined && size > 0) return () => row.run(size);
  throw new Error(`"${argument}" is not ROW or ROW=GB: the rows are ${[...rows.keys()].join(', ')}`);
});
for (const run of chosen) await run();
console.log(`load average: ${loadavg()[0]?.toFixed(1)}`);
