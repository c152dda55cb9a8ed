import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { embed } from '../system/embedded.ts';
import { startPauseGuard } from './pause-guard.ts';

const script = embed('src/worker/containerd/embedded/pause-guard.sh');

describe.each([
  { version: 1, folder: 'freezer/parent', file: 'freezer.state', frozen: 'FROZEN', thawed: 'THAWED' },
  { version: 2, folder: 'parent', file: 'cgroup.freeze', frozen: '1', thawed: '0' },
])('with the files of cgroups v$version', ({ folder, file, frozen, thawed }) => {
  function makeCgroups() {
    const root = mkdtempSync(join(tmpdir(), 'tsc-guard-'));
    onTestFinished(() => rmSync(root, { recursive: true }));
    const parent = join(root, folder);
    for (const name of ['', 'a', 'b']) {
      mkdirSync(join(parent, name), { recursive: true });
      writeFileSync(join(parent, name, file), name === '' ? thawed : frozen);
    }
    const read = () => ['a', 'b'].map((name) => readFileSync(join(parent, name, file), 'utf8').trim());
    return { parent, read, start: () => startPauseGuard('/parent', [root]) };
  }

  test('a guard that its daemon ends thaws nothing', async () => {
    const { read, start } = makeCgroups();
    const guard = start();
    await guard.ready;
    guard.end();
    await guard.ended;
    expect(read()).toEqual([frozen, frozen]);
  });

  test("a dead daemon's guard outlives SIGTERM, and thaws before the next daemon may pause", async () => {
    const { parent, read, start } = makeCgroups();
    const earlier = spawn('sh', ['-c', script.text, 'pause-guard', parent, file, thawed]);
    await once(earlier.stdout, 'data');
    earlier.kill('SIGTERM');
    const next = start();
    const whenReady = next.ready.then(read);
    // By the end of this other guard, the next one has had as much time to become ready.
    const other = makeCgroups().start();
    await other.ready;
    other.end();
    await other.ended;
    earlier.stdin.destroy();
    expect(await whenReady).toEqual([thawed, thawed]);
    next.end();
    await next.ended;
  });
});
