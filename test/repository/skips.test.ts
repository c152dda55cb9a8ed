import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { writeFiles } from '../../scripts/package/tree.ts';
import { installedPath } from '../../src/lib/installation.ts';
import { execute } from '../e2e/hosts.ts';

test.each([
  ['fails CI', 'true', 'anything', 1, 'anything: NOT ALLOWED in CI'],
  ['passes CI with its reason if it is listed', 'true', 'a cut answer is an error', 0, "Debian 12's HAProxy cannot"],
  ['passes elsewhere', '', 'anything', 0, '1 skipped'],
])('a skipped test %s', async (_, CI, title, code, text) => {
  const dir = mkdtempSync(join(tmpdir(), 'skips-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  writeFiles(dir, {
    'vitest.config.mjs': `import { Skips } from '${installedPath('test/support/skips.ts')}';
      export default { test: { name: 'all-contract', globals: true, reporters: ['default', new Skips()] } };`,
    'a.test.js': `test('runs', () => {}); test('${title}', ({ skip }) => skip());`,
  });
  const vitest = [installedPath('node_modules/vitest/vitest.mjs'), 'run', '--root', dir];
  const result = await execute(process.execPath, vitest, { env: { PATH: process.env['PATH'], CI, NO_COLOR: '1' } });
  expect(result).toMatchObject({ code, stdout: expect.stringContaining(text) });
});
