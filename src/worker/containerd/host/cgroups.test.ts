import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { canLimitSwap, processesIn } from './cgroups.ts';

function rootWith(files: Record<string, string>) {
  const root = mkdtempSync(join(tmpdir(), 'cgroups-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return [root];
}

test.each([
  ['version 1', 'memory/memory.memsw.limit_in_bytes', true],
  ['version 1 without accounting', 'memory/memory.limit_in_bytes', false],
  ['version 2', 'cgroup.controllers a/cgroup.procs system.slice/memory.max system.slice/memory.swap.max', true],
  ['version 2 in a container', 'cgroup.controllers memory.max memory.swap.max', true],
  ['version 2 without accounting', 'cgroup.controllers system.slice/memory.max', false],
  ['version 2 before its first group', 'cgroup.controllers', existsSync('/proc/swaps')],
])('whether swap can be limited with cgroups of %s', (_, paths, expected) => {
  expect(canLimitSwap(rootWith(Object.fromEntries(paths.split(' ').map((path) => [path, '']))))).toBe(expected);
});

test.each(['', 'devices/'])('the processes of a container include those of its sub-groups in "%s"', (controller) => {
  const roots = rootWith({
    [`${controller}ours/task/cgroup.procs`]: '',
    [`${controller}ours/task/docker/inner/cgroup.procs`]: '30\n',
    [`${controller}ours/task/init/cgroup.procs`]: '20\n0\n21\n',
    [`${controller}ours/other/cgroup.procs`]: '10\n',
  });
  expect(processesIn('/ours/task', roots)).toEqual([20, 21, 30]);
  expect(processesIn('/ours/gone', roots)).toEqual([]);
});
