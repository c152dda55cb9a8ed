import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { writeFiles } from '../../scripts/package/tree.ts';
import { installedPath } from '../../src/lib/installation.ts';
import { execute } from '../e2e/hosts.ts';

async function runVitest(CI, reporter, tests) {
  const dir = mkdtempSync(join(tmpdir(), 'skips-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  writeFiles(dir, {
    'vitest.config.mjs': `import { Skips } from '${installedPath('test/support/skips.ts')}';
      export default { test: { name: 'all-contract', globals: true, reporters: ['default', ${reporter}] } };`,
    'a.test.js': `test('runs', () => {}); ${tests}`,
  });
  const vitest = [installedPath('node_modules/vitest/vitest.mjs'), 'run', '--root', dir];
  return execute(process.execPath, vitest, { env: { PATH: dir, CI, NO_COLOR: '1' } });
}

test.each([
  ['fails CI', 'true', 'anything', 1, 'anything: NOT ALLOWED in CI'],
  ['passes CI with its reason if it is listed', 'true', 'a cut answer is an error', 0, "Debian 12's HAProxy cannot"],
  ['passes CI outside Debian if its program is missing', 'true', 'runsc', 0, 'this distribution lacks runsc'],
  ['passes elsewhere', '', 'anything', 0, '1 skipped'],
])('a skipped test %s', async (_, CI, title, code, text) => {
  const result = await runVitest(CI, 'new Skips(undefined, [], false)', `test('${title}', ({ skip }) => skip());`);
  expect(result).toMatchObject({ code, stdout: expect.stringContaining(text) });
});

test.each([
  ['fails CI on Debian', true, 1],
  ['passes CI on Ubuntu', false, 0],
])('a file that is left out for a missing program is named, and %s', async (_, isDebian, code) => {
  const reporter = `new Skips(undefined, [{ program: 'linux.uml', files: ['nfs.test.ts'] }], ${isDebian})`;
  const stdout = expect.stringContaining('linux.uml is not installed: nfs.test.ts');
  expect(await runVitest('true', reporter, '')).toMatchObject({ code, stdout });
});
