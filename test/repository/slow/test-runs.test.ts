import { execFileSync } from 'node:child_process';
import { existsSync, globSync, mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { writeFiles } from '../../../scripts/package/tree.ts';
import { selections } from '../../../scripts/test-selections.ts';
import { installedPath } from '../../../src/lib/installation.ts';
import { execute } from '../../e2e/hosts.ts';
import { linuxOnly } from '../../support/linux-only.ts';
import { hashTree, readPassed } from '../../support/progress.ts';

const vitest = installedPath('node_modules/vitest/vitest.mjs');

function makeFolder(files) {
  const dir = realpathSync(mkdtempSync(join(tmpdir(), 'runs-')));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  writeFiles(dir, files);
  return dir;
}

async function listFiles(args, env = {}) {
  const list = [vitest, 'list', '--filesOnly', '--root', installedPath(''), ...args];
  const { code, stdout, stderr } = await execute(process.execPath, list, {
    env: { PATH: process.env['PATH'], NO_COLOR: '1', ...env },
  });
  expect(code, stderr).toBe(0);
  return stdout.trim().split('\n').sort();
}

test("the workflow's parts together run all of test:ci, each project once", () => {
  const workflow = parse(readFileSync(installedPath('.github/workflows/ci.yml'), 'utf8'));
  const parts = workflow.jobs.test.strategy.matrix.part;
  expect(readFileSync(installedPath('.ci/run'), 'utf8')).toContain(`parts=(${parts.join(' ')})`);
  expect(parts.flatMap((part) => selections[`ci-${part}`].args)).toEqual(selections['ci'].args);
});

test('npm test and test:ci together run every file but the further ones and the guests', async () => {
  const lists = await Promise.all(['quick', 'ci'].map((name) => listFiles(selections[name].args)));
  const files = lists.flat().map((line) => line.replace(/^\[.*\] /, ''));
  const twice = ['test/contract/quick/network.test.ts', 'test/contract/quick/programs.test.ts'];
  const existing = globSync('{src,test,packages/*/{src,test}}/**/*.test.ts', { cwd: installedPath('') });
  const expected = [...existing.filter((file) => !/\/further\/|^test\/hosts\//.test(file)), ...twice];
  expect(files.sort()).toEqual(expected.sort());
});

test('the release check runs each further file once', async () => {
  const runs = ['all-code', 'all-e2e', 'all-apps'].map((name) => listFiles(selections[name].args, { TESTS: 'all' }));
  const files = (await Promise.all(runs)).flat().map((line) => line.replace(/^\[.*\] /, ''));
  const further = globSync('{src,test,packages/*/{src,test}}/**/further/**/*.test.ts', { cwd: installedPath('') });
  expect(files.filter((file) => file.includes('/further/')).sort()).toEqual(further.sort());
});

test('the files that need Linux exist', () => {
  expect(linuxOnly.filter((file) => !existsSync(installedPath(file)))).toEqual([]);
});

test('only a file that ran whole and without an error is recorded, beside the earlier ones', async () => {
  const dir = makeFolder({
    'vitest.config.mjs': `import { Progress } from '${installedPath('test/support/progress.ts')}';
      export default { test: { globals: true, reporters: [new Progress(process.env.RECORD)] } };`,
    record: '{"file":"earlier.test.js"}\n',
    'good.test.js': "test('a', () => {});",
    'skips.test.js': "test('a', () => {}); test.skip('b', () => {});",
    'fails.test.js': "test('a', () => {}); afterAll(() => expect(1).toBe(2));",
    'unhandled.test.js': "test('a', () => { Promise.reject(new Error('x')); return new Promise(setImmediate); });",
  });
  const env = { PATH: process.env['PATH'], RECORD: join(dir, 'record') };
  await execute(process.execPath, [vitest, 'run', '--root', dir], { env });
  expect(readPassed(env.RECORD).map(({ file }) => file)).toEqual(['earlier.test.js', 'good.test.js']);
});

test('a recorded file is left out, but only of the project in which it passed', async () => {
  const file = 'test/contract/quick/programs.test.ts';
  const dir = makeFolder({ record: JSON.stringify({ project: 'quick-hosts', file }) });
  expect(await listFiles([file], { TESTS_PASSED: join(dir, 'record') })).toEqual([`[contract-debian13] ${file}`]);
});

test('a changed or new file makes another tree, and an ignored or staged one does not', () => {
  const dir = makeFolder({ '.gitignore': 'dist', a: '1' });
  execFileSync('git', ['init', '-q'], { cwd: dir, stdio: 'ignore' });
  const hashAfter = (files) => {
    writeFiles(dir, files);
    return hashTree(dir);
  };
  const first = hashTree(dir);
  execFileSync('git', ['add', 'a'], { cwd: dir });
  expect(hashAfter({ 'dist/a': '1' })).toBe(first);
  expect(new Set([first, hashAfter({ a: '2' }), hashAfter({ b: '' })]).size).toBe(3);
});

test.each([
  ['a failed test prints', "test('a', () => { start(); expect(1).toBe(2); });", 1],
  ['a failed set-up prints', "beforeAll(() => { start(); throw new Error('x'); }); test('a', () => {});", 1],
  ['a test that passes does not print', "test('a', () => start());", 0],
])("%s its daemons' last lines, even of a deleted log", async (_, body, count) => {
  const dir = makeFolder({
    'vitest.config.mjs': `export default { test: { globals: true,
      setupFiles: ['${installedPath('test/support/on-failure.ts')}'] } };`,
    log: `first words\n${'more\n'.repeat(5_000)}last words\n`,
    'a.test.js': `import { openSync, rmSync } from 'node:fs';
      import { noteDaemonLog } from '${installedPath('test/support/daemon-logs.ts')}';
      const log = new URL('log', import.meta.url);
      function start() { noteDaemonLog('n1', openSync(log, 'a+')); rmSync(log); }
      ${body}`,
  });
  const env = { PATH: process.env['PATH'], NO_COLOR: '1' };
  const { code, stderr } = await execute(process.execPath, [vitest, 'run', '--root', dir], { env });
  expect([code, stderr.split(/last lines of n1's daemon\n(?:more\n){19}last words/).length - 1]).toEqual([
    count,
    count,
  ]);
});
