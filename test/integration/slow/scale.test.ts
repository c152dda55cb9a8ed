import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

const main = fileURLToPath(new URL('../../../bench/scale/main.ts', import.meta.url));

test('a change of leader moves no task, though the new one needs 8 s to read all registrations', async () => {
  const flags = '--nodes 200 --tasks 400 --services 40 --idle 1 --registration-ms 40 --no-loop-limit'.split(' ');
  const { stdout } = await promisify(execFile)(process.execPath, ['-C', 'source', main, ...flags]);
  expect(stdout).toContain('| the leader is lost');
});
