import { createHook } from 'node:async_hooks';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { removeTree } from './files.ts';
import * as programs from './run.ts';

/** Makes a folder with `outside/kept` and an empty `tree`, and runs the script in the latter. */
function makeTree(script: string): { readonly tree: string; readonly outside: string } {
  const dir = mkdtempSync(join(tmpdir(), 'tsc-files-'));
  onTestFinished(() => void execFileSync('rm', ['-rf', dir]));
  const [tree, outside] = [join(dir, 'tree'), join(dir, 'outside')];
  const setUp = 'mkdir tree outside; touch outside/kept; cd tree';
  execFileSync('sh', ['-ec', `${setUp}; ${script}`, 'sh', outside], { cwd: dir });
  return { tree, outside };
}

function spyOnPrograms() {
  const spy = vi.spyOn(programs, 'runUnqueued');
  onTestFinished(() => spy.mockRestore());
  return spy;
}

describe('removeTree', () => {
  test.each([
    ['a few files', 0, 'mkdir -p a/b; touch a/b/c ./-rf; mkfifo pipe; ln -s "$1" link'],
    ['many files', 1, 'seq 100 | xargs touch ./-rf; ln -s "$1" link'],
    ['a large file', 1, 'truncate -s 1G large'],
    ['a name that is no UTF-8', 1, `touch "$(printf '\\377')"`],
    [
      'a path of over 4,096 bytes',
      1,
      `perl -e 'for (1..30) { mkdir "x" x 200; chdir "x" x 200 or die } symlink $ARGV[0], "link" or die' "$1"`,
    ],
  ])('removes %s with %i programs, and follows no link', async (_, count, script) => {
    const { tree, outside } = makeTree(script);
    const started = spyOnPrograms();
    await removeTree(tree);
    await removeTree(tree);
    expect([existsSync(tree), readdirSync(outside), started.mock.calls.length]).toEqual([false, ['kept'], count]);
  });

  test('of a link to a folder removes the link alone', async () => {
    const { tree, outside } = makeTree('ln -s "$1" link');
    await removeTree(join(tree, 'link'));
    expect([readdirSync(tree), readdirSync(outside)]).toEqual([[], ['kept']]);
  });

  test('takes a name with a dash, spaces and quotes for a name', async () => {
    const { tree } = makeTree(`touch other; mkdir './-v "$x" *'; cd ./-v*; seq 100 | xargs touch`);
    await removeTree(join(tree, '-v "$x" *'));
    expect(readdirSync(tree)).toEqual(['other']);
  });

  test('makes no call of the thread pool for each of many files', async () => {
    const { tree } = makeTree('seq 2000 | xargs touch');
    let calls = 0;
    const hook = createHook({ init: (_id, type) => void (calls += Number(type.startsWith('FSREQ'))) }).enable();
    await removeTree(tree).finally(() => hook.disable());
    expect(existsSync(tree)).toBe(false);
    expect(calls).toBeGreaterThan(0);
    expect(calls).toBeLessThan(200);
  });
});
