/**
 * The demo where no containers can run: for that it is enough that the programs for them are not
 * found.
 */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { execute, projectDir } from '../e2e/hosts.ts';

test('without containers the demo says why, tells the same story, and names the runtime', async () => {
  const args = ['-C', 'source', '--import', 'tsx', join(projectDir, 'scripts/demo/main.ts')];
  const env = { ...process.env, PATH: '' };
  const { code, stdout, stderr } = await execute(process.execPath, args, { env, timeoutMs: 280_000 });
  expect(code, stderr).toBe(0);
  expect(stdout).toMatch(/^No containers can run here: .+\. The demo does without them\.$/m);
  expect(JSON.parse(stdout.trim().split('\n').at(-1) ?? '')).toMatchObject({ demo: 'ok', runtime: 'embedded' });
});
