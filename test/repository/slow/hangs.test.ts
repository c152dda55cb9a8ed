/** Each kind of hang fails the run, and prints its name before the run's summary. */
import { globSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { writeFiles } from '../../../scripts/package/tree.ts';
import { installedPath } from '../../../src/lib/installation.ts';
import { execute } from '../../e2e/hosts.ts';
import { hangLimitsMs, slowFiles, toGlob } from '../../support/time-limits.ts';

const forever = 'new Promise(() => {})';
/** Blocks like a loop, without taking a core. */
const block = (ms) => `Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${ms})`;

/** Runs the files without vitest's own reporter, so that no summary is printed. */
async function runVitest(files, options = {}) {
  const dir = realpathSync(mkdtempSync(join(tmpdir(), 'hangs-')));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const runner = installedPath('test/support/hang-guard.ts');
  const settings = { globals: true, runner, testTimeout: 5_000, hookTimeout: 5_000, maxWorkers: 4, ...options };
  writeFiles(dir, {
    'vitest.config.mjs': `import { Failures } from '${installedPath('test/support/failures.ts')}';
      export default { test: { ...${JSON.stringify(settings)}, reporters: [new Failures()] } };`,
    ...files,
  });
  const vitest = [installedPath('node_modules/vitest/vitest.mjs'), 'run', '--root', dir];
  const { code, stderr } = await execute(process.execPath, vitest, { env: { PATH: process.env['PATH'] } });
  return { code, named: (stderr.match(/^(failed|hung): .*/gm) ?? []).sort() };
}

test('a test, a hook or a file that waits forever is named', async () => {
  const result = await runVitest({
    'file.test.js': `await ${forever};`,
    'hook.test.js': `describe('group', () => { beforeAll(() => ${forever}); test('a', () => {}); });`,
    'test.test.js': `test('waits', () => ${forever});`,
  });
  expect(result).toEqual({
    code: 1,
    named: [
      'failed: file.test.js: Loading timed out in 5000ms.',
      'failed: hook.test.js > group: Hook timed out in 5000ms.',
      'failed: test.test.js > waits: Test timed out in 5000ms.',
    ],
  });
});

test('a test, a hook or a file that lets no timer run is named, and the other files run', async () => {
  const result = await runVitest({
    'file.test.js': block(Infinity),
    'hook.test.js': `describe('group', () => { afterAll(() => { ${block(Infinity)}; }); test('a', () => {}); });`,
    'loop.test.js': "test('a', () => {}); test('spins', () => { for (;;); });",
    'promises.test.js': "test('awaits', async () => { for (;;) await 0; });",
    'z.test.js': "test('a', () => { throw new Error('it ran'); });",
  });
  const blocked = ['file.test.js', 'hook.test.js > group', 'loop.test.js > spins', 'promises.test.js > awaits'];
  expect(result).toEqual({
    code: 1,
    named: [
      'failed: z.test.js > a: it ran',
      ...blocked.map((name) => `hung: ${name}: it has blocked its process for 5000 ms`),
    ],
  });
});

test('a test with a limit of its own may block its process for longer than the others', async () => {
  const result = await runVitest({ 'a.test.js': `test('a', () => { ${block(6_000)}; }, 200_000);` });
  expect(result).toEqual({ code: 0, named: [] });
});

test('a slow file has its own limit, which the other files of its process do not get', async () => {
  const expectLimit = (ms) => `test('a', ({ task }) => expect(task.timeout).toBe(${ms}));`;
  const files = {
    'a.test.js': `${expectLimit(60_000)} // The sequence goes by size, so one file is longer, and one is shorter.`,
    'test/integration/slow/crowd.test.ts': expectLimit(900_000),
    'z.test.js': expectLimit(60_000),
  };
  const result = await runVitest(files, { testTimeout: 60_000, hookTimeout: 60_000, isolate: false, maxWorkers: 1 });
  expect(result).toEqual({ code: 0, named: [] });
});

test('each pattern of slow files has a file', () => {
  const names = slowFiles.flatMap((slow) => slow.names);
  expect(names.filter((name) => globSync(toGlob(name), { cwd: installedPath('') }).length === 0)).toEqual([]);
});

test.each(['', 'all'])('every project has the guard and a limit of minutes (TESTS=%s)', async (TESTS) => {
  const print = `const { test } = (await import('${installedPath('vitest.config.ts')}')).default;
    console.log(JSON.stringify(test.projects.map((project) => project.test)));`;
  const { stdout } = await execute(process.execPath, ['-C', 'source', '--input-type=module', '-e', print], {
    env: { ...process.env, TESTS },
  });
  for (const { name, runner, testTimeout, hookTimeout } of JSON.parse(stdout)) {
    expect(runner, name).toMatch(/\/(hang-guard|skipped)\.ts$/);
    expect(Math.max(testTimeout, hookTimeout), name).toBeLessThanOrEqual(hangLimitsMs.withHosts);
  }
});

test('a program that hangs is named, although its child holds its output open', async () => {
  // The child ends at its first write after the output has closed.
  const script = 'while echo; do sleep 0.1; done & wait';
  expect(await execute('sh', ['-c', script], { timeoutMs: 500 })).toMatchObject({
    code: 137,
    stderr: expect.stringContaining(`sh -c ${script}: killed, since it did not end within 500 ms`),
  });
});
