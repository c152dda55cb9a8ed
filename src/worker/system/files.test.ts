import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { removeTree } from './files.ts';

test('removeTree removes a path of over 4,096 bytes, and follows no link in it', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'tsc-files-'));
  onTestFinished(() => void execFileSync('rm', ['-rf', dir]));
  const [tree, outside] = [join(dir, 'tree'), join(dir, 'outside')];
  for (const folder of [tree, outside]) mkdirSync(folder);
  writeFileSync(join(outside, 'kept'), '');
  const deepen = 'for (1..30) { mkdir "x" x 200; chdir "x" x 200 or die } symlink $ARGV[0], "link" or die';
  execFileSync('perl', ['-e', deepen, outside], { cwd: tree });
  await removeTree(tree);
  expect([existsSync(tree), readdirSync(outside)]).toEqual([false, ['kept']]);
});
