/** A module that runs inside the daemons, and answers SIGUSR2 with a JSON file in `PROBE_DIR`. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Host, until } from '../test/e2e/hosts.ts';

const directory = mkdtempSync(join(tmpdir(), 'tscluster-probe-'));
process.env['PROBE_DIR'] = directory;
process.once('exit', () => rmSync(directory, { recursive: true, force: true }));

/** The flags of Node.js that load a probe of this folder. */
export function probeFlags(file: string): readonly string[] {
  return ['--import', new URL(file, import.meta.url).href];
}

export function askProbe<T>({ pid, name }: Host): Promise<T> {
  if (pid === undefined) throw new Error(`the daemon of ${name} does not run`);
  const path = join(directory, String(pid));
  rmSync(path, { force: true });
  process.kill(pid, 'SIGUSR2');
  return until('the answer of the probe', async () => JSON.parse(readFileSync(path, 'utf8')) as T);
}
