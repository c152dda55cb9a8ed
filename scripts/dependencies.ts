/** Installs the npm packages if they are missing or old. So it may import none of them. */
import { spawnSync } from 'node:child_process';
import { statSync, utimesSync } from 'node:fs';
import { dirname } from 'node:path';

function fail(text: string): never {
  console.error(`build: ${text}`);
  process.exit(1);
}

function readChangedAt(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? -1;
}

if (process.platform === 'win32') fail('tscluster does not build on Windows itself: use WSL (wsl --install)');

process.chdir(dirname(import.meta.dirname));
// npm writes this file last: newer than the lock file means installed.
const record = 'node_modules/.package-lock.json';
if (readChangedAt(record) < readChangedAt('package-lock.json')) {
  console.error('build: installing npm packages');
  const { status, error } = spawnSync('npm', ['install', '--include=dev', '--loglevel=error'], { stdio: [0, 2, 2] });
  if (status !== 0) fail(`"npm install" failed${error === undefined ? '' : `: ${error.message}`}`);
  utimesSync(record, new Date(), new Date());
}
