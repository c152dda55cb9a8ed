/**
 * How punctual a large manager is: how late the event loop of the leader is at rest and while a
 * service of 100 replicas is created and removed. Usage: `npm run bench:delay -- [MEGABYTES]`, 400
 * by default, on top of what the daemon itself needs. Needs root.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { until } from '../test/e2e/hosts.ts';
import { clearHosts, Subject } from './subject.ts';
import { tests } from './tests.ts';

const directory = mkdtempSync(join(tmpdir(), 'tscluster-delay-'));
process.env['BALLAST_MB'] = process.argv[2] ?? '400';
process.env['BALLAST_DIR'] = directory;
process.env['NODE_OPTIONS'] = `--import ${new URL('ballast.mjs', import.meta.url).href}`;

/** Half of the time, 99 % of it and at worst, in ms, since the last call. */
async function delays(pid: number): Promise<readonly number[]> {
  const path = join(directory, String(pid));
  rmSync(path, { force: true });
  process.kill(pid, 'SIGUSR2');
  return until('the delays', async () => JSON.parse(readFileSync(path, 'utf8')) as number[]);
}

function say(what: string, ms: readonly number[]): void {
  process.stdout.write(`| ${what.padEnd(12)} | ${ms.map((value) => value.toFixed(0).padStart(6)).join(' | ')} |\n`);
}

try {
  const subject = await Subject.up('tscluster');
  const ground = await subject.settled();
  const { pid } = ground.leader;
  if (pid === undefined) throw new Error('the leader does not run');
  process.stdout.write(`${subject.memory().daemon.toFixed(0)} MB\n| ms late      |    p50 |    p99 |    max |\n`);
  await delays(pid);
  await pause(20_000);
  say('at rest', await delays(pid));
  await tests['create 100']?.(ground);
  say('creating 100', await delays(pid));
} finally {
  await clearHosts();
  rmSync(directory, { recursive: true, force: true });
}
