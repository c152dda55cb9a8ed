/**
 * `npm test` (`quick`), `npm run test:ci` and `test:all`, and the parts of CI and of a release check.
 * Further arguments go to vitest. Tests run on the Node.js that the packages carry, because hosts
 * do.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { messageOf } from '../src/lib/errors.ts';
import { installedPath } from '../src/lib/installation.ts';
import { hashTree, readPassed } from '../test/support/progress.ts';
import { fetchRuntime, nodeVersion } from './package/runtime.ts';
import { type Run, selections } from './test-selections.ts';

/** Gives its path. Errors: this machine has no build, or cannot download or start it. */
function installNode(): string {
  if (process.platform !== 'linux') throw new Error('the packages are for Linux');
  const path = installedPath(`.cache/node-${nodeVersion}/node`);
  if (!existsSync(path)) {
    const { program } = fetchRuntime(process.arch === 'x64' ? 'amd64' : process.arch);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.new`, program, { mode: 0o755 });
    renameSync(`${path}.new`, path);
  }
  const { status, stderr, error } = spawnSync(path, ['--version'], { encoding: 'utf8' });
  if (status !== 0) throw new Error(`it does not start on this system: ${error?.message ?? stderr.trim()}`);
  return path;
}

function chooseNode(): string {
  if (process.versions.node === nodeVersion) return process.execPath;
  try {
    return installNode();
  } catch (error) {
    console.error(`No test runs on Node.js ${nodeVersion}: ${messageOf(error)}`);
    // CI would pass without a test of what users run.
    if (process.env['CI'] === 'true') process.exit(1);
    return process.execPath;
  }
}

/** Ends this process if a test fails. `progressDir` records the files that pass. */
function runTests(run: Run, extraArgs: readonly string[], progressDir?: string): void {
  const node = chooseNode();
  const version = String(spawnSync(node, ['--version']).stdout).trim();
  const record = progressDir && `${progressDir}/${version}`;
  const cases = { ...(run.isAll && { TESTS: 'all' }), ...(run.hasFewReleases && { TESTS_RELEASES: 'few' }) };
  const env = { ...process.env, ...cases, TESTS_PASSED: record };
  const args = [installedPath('node_modules/vitest/vitest.mjs'), 'run', ...run.args, ...extraArgs];
  console.log(`Tests on Node.js ${version}`);
  const passedCount = readPassed(record).length;
  if (passedCount > 0) {
    console.log(`${passedCount} files have passed on this tree. To run them again, delete ${progressDir}`);
    args.push('--passWithNoTests');
  }
  const { status } = spawnSync(node, args, { stdio: 'inherit', env });
  if (status !== 0) process.exit(status ?? 1);
}

/** Leaves out the files that an unfinished run has passed on the same tree. */
function resumeTests(run: Run): void {
  const progressDir = installedPath(`.cache/passed/${hashTree(installedPath(''))}`);
  mkdirSync(progressDir, { recursive: true });
  runTests(run, [], progressDir);
  rmSync(progressDir, { recursive: true });
}

function main([selection = '', ...args]: readonly string[]): void {
  const run = selections[selection];
  if (run === undefined)
    throw new Error(`unknown selection "${selection}": use one of ${Object.keys(selections).join(', ')}`);
  if (selection === 'all' && args.length === 0) resumeTests(run);
  else runTests(run, args);
}

main(process.argv.slice(2));
