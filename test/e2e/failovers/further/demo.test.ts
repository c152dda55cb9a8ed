/**
 * The demo itself, as `npm run demo` starts it once everything is installed: it succeeds, says so,
 * and leaves nothing.
 */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { execute, projectDir } from '../../hosts.ts';

test('the demo does the main job and leaves nothing behind', async () => {
  const script = join(projectDir, 'scripts/demo/main.ts');
  const result = await execute(process.execPath, ['-C', 'source', script], {
    env: { ...process.env, OFFLINE: '1' },
    timeoutMs: 170_000,
  });
  expect(result.code, result.stderr).toBe(0);
  expect(result.stdout).toMatch(/== What you saw\n.*HTTPS.*== What was left out\n.*== Next\n.*npm run package/s);
  const report = JSON.parse(result.stdout.trim().split('\n').at(-1) ?? '') as Record<string, unknown>;
  expect(report).toMatchObject({ demo: 'ok', runtime: 'containerd', survive: expect.any(Number) });
  expect((await execute('ip', ['netns', 'list'])).stdout).not.toMatch(/^tsd(\d|sw|-)/m);
  expect((await execute('ip', ['-o', 'link', 'show'])).stdout).not.toContain('tsd0');
  expect((await execute('pgrep', ['-f', 'tscluster-tsd/'])).stdout).toBe('');
  expect((await execute('find', ['/sys/fs/cgroup', '/run/containerd/runc', '-name', 'tsd-n*'])).stdout).toBe('');
  expect(existsSync(join(tmpdir(), 'tscluster-tsd'))).toBe(false);
});
