/**
 * `npm test` (`quick`), `npm run test:more`, `test:slow`, `test:all` and `test:apps`; further
 * arguments go to vitest. Tests run on the Node.js that the packages carry, because hosts do.
 * `npm run test:own-node` runs the quick ones on the Node.js of this machine, which a checkout uses.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { messageOf } from '../src/lib/errors.ts';
import { installedPath } from '../src/lib/installation.ts';
import { fetchRuntime, nodeVersion } from './package/runtime.ts';

const quick = ['unit', 'sim', 'contract', 'e2e'].map((name) => `--project=${name}`);
/** The arguments of vitest. */
const selections: Readonly<Record<string, readonly string[]>> = {
  quick,
  'own-node': quick,
  more: ['--project=more-*'],
  slow: ['--project=slow-*'],
  all: [],
  apps: ['--config=test/apps/vitest.config.ts'],
};

/** Its path. Errors: there is no build for this machine, or it cannot be downloaded or started. */
function packagedNode(): string {
  if (process.platform !== 'linux') throw new Error('the packages are for Linux');
  const path = installedPath(`.cache/node-${nodeVersion}/node`);
  if (!existsSync(path)) {
    const { program } = fetchRuntime(process.arch === 'x64' ? 'amd64' : process.arch);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.new`, program, { mode: 0o755 });
    renameSync(`${path}.new`, path);
  }
  if (spawnSync(path, ['--version']).status !== 0) throw new Error('it does not start on this system');
  return path;
}

/** Ends this process if a test fails. */
function runTests(node: string, args: readonly string[]): void {
  const vitest = [installedPath('node_modules/vitest/vitest.mjs'), 'run'];
  console.log(`Tests on Node.js ${String(spawnSync(node, ['--version']).stdout).trim()}`);
  const { status } = spawnSync(node, [...vitest, ...args], { stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

function main([selection = '', ...args]: readonly string[]): void {
  const selected = selections[selection];
  if (selected === undefined)
    throw new Error(`unknown selection "${selection}": use one of ${Object.keys(selections).join(', ')}`);
  let node = process.execPath;
  try {
    if (selection !== 'own-node' && process.versions.node !== nodeVersion) node = packagedNode();
  } catch (error) {
    console.error(`No test runs on Node.js ${nodeVersion}, which the packages carry: ${messageOf(error)}`);
  }
  runTests(node, [...selected, ...args]);
}

main(process.argv.slice(2));
