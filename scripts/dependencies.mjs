/** Installs the npm packages if they are missing or old. It is JavaScript: tsx is one of them. */
import { spawnSync } from 'node:child_process';
import { statSync, utimesSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

function fail(text) {
  console.error(`build: ${text}`);
  process.exit(1);
}

if (Number.parseInt(process.versions.node, 10) < 26) fail(`Node.js 26 or newer is needed, this is ${process.version}`);
if (process.platform === 'win32') fail('tscluster does not build on Windows itself: use WSL (wsl --install)');

process.chdir(fileURLToPath(new URL('..', import.meta.url)));
const changedAt = (path) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? -1;
// npm writes this file last: newer than the lock file means installed.
const record = 'node_modules/.package-lock.json';
if (changedAt(record) < changedAt('package-lock.json')) {
  console.error('build: installing npm packages');
  const { status, error } = spawnSync('npm', ['install', '--include=dev', '--loglevel=error'], { stdio: [0, 2, 2] });
  if (status !== 0) fail(`"npm install" failed${error === undefined ? '' : `: ${error.message}`}`);
  utimesSync(record, new Date(), new Date());
}
