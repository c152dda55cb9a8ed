/**
 * What a backup costs. Each argument is `ROW` or `ROW=GB`. Without any, all rows run. Needs root, a
 * build, PostgreSQL and 30 GB of disk.
 */
import { loadavg } from 'node:os';
import { pauseOfPostgres } from './backup-pauses.ts';
import { transfers } from './backup-transfers.ts';

const rows = new Map<string, { readonly size: number; run(size: number): Promise<void> }>([
  ['large', { size: 1, run: transfers }],
  ['ext4', { size: 2, run: (gb) => pauseOfPostgres('ext4', gb) }],
  ['xfs', { size: 10, run: (gb) => pauseOfPostgres('xfs', gb) }],
]);

const chosen = (process.argv.length > 2 ? process.argv.slice(2) : [...rows.keys()]).map((argument) => {
  const [name = '', given] = argument.split('=');
  const row = rows.get(name);
  const size = Number(given ?? row?.size);
  if (row !== undefined && size > 0) return () => row.run(size);
  throw new Error(`"${argument}" is not ROW or ROW=GB: the rows are ${[...rows.keys()].join(', ')}`);
});
for (const run of chosen) await run();
console.log(`load average: ${loadavg()[0]?.toFixed(1)}`);
