/**
 * `npm test` (`quick`), `npm run test:ci` and `test:all`, and the names that select from them.
 * Further arguments go to vitest. Tests run on the Node.js that the packages carry, because hosts
 * do. Some run again on the Node.js of this machine, which a checkout and the npm package use.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { messageOf } from '../src/lib/errors.ts';
import { installedPath } from '../src/lib/installation.ts';
import { fetchRuntime, nodeVersion } from './package/runtime.ts';

interface Run {
  /** The arguments of vitest. */
  readonly args: readonly string[];
  /** With every case, not only those of CI. */
  readonly isAll?: true;
  readonly onOwnNode?: true;
}

const quick = ['unit', 'sim', 'contract', 'e2e'].map((name) => `--project=${name}`);
const ownNode: Run = { args: quick, onOwnNode: true };
/** A whole cluster from the bundle, the command line from the sources, and hijacked connections. */
const ownNodeBriefly: Run = {
  args: [...quick, 'integration/dev.test', 'src/cli/run.test', 'src/api/exec/'],
  onOwnNode: true,
};
const ci: Run = { args: ['--project=more-*'] };
const slow = ['addresses', 'backups', 'data-path', 'doctor', 'own-volume', 'week'].map((name) => `e2e/${name}.test`);

const selections: Readonly<Record<string, readonly Run[]>> = {
  quick: [{ args: quick }],
  ci: [ci, ownNodeBriefly],
  all: [{ args: [], isAll: true }, ownNode],
  'own-node': [ownNode],
  slow: [{ args: slow, isAll: true }],
  backups: [{ args: ['backups', 'restic'], isAll: true }],
  apps: [{ args: ['--project=more-apps'], isAll: true }],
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

function nodeFor({ onOwnNode }: Run): string {
  if (onOwnNode || process.versions.node === nodeVersion) return process.execPath;
  try {
    return packagedNode();
  } catch (error) {
    console.error(`No test runs on Node.js ${nodeVersion}, which the packages carry: ${messageOf(error)}`);
    // CI would pass without a test of what hosts run.
    if (process.env['CI'] === 'true') process.exit(1);
    return process.execPath;
  }
}

/** Ends this process if a test fails. */
function runTests(run: Run, extraArgs: readonly string[]): void {
  const node = nodeFor(run);
  const vitest = [installedPath('node_modules/vitest/vitest.mjs'), 'run'];
  const env = { ...process.env, ...(run.isAll && { TESTS: 'all' }) };
  console.log(`Tests on Node.js ${String(spawnSync(node, ['--version']).stdout).trim()}`);
  const { status } = spawnSync(node, [...vitest, ...run.args, ...extraArgs], { stdio: 'inherit', env });
  if (status !== 0) process.exit(status ?? 1);
}

function main([selection = '', ...args]: readonly string[]): void {
  const runs = selections[selection];
  if (runs === undefined)
    throw new Error(`unknown selection "${selection}": use one of ${Object.keys(selections).join(', ')}`);
  // Arguments name tests of the first run, which the second need not have.
  for (const run of args.length === 0 ? runs : runs.slice(0, 1)) runTests(run, args);
}

main(process.argv.slice(2));
