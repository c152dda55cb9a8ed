/** The removal of folders that have mounts, or lie on a disk that refuses. Needs root. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { removeTree } from '../../src/worker/system/files.ts';

let root: string;
const sh = (script: string): string => execFileSync('sh', ['-ec', script], { cwd: root, encoding: 'utf8' });

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsc-removal-'));
  sh('mkdir -p tree/disk; mount -t tmpfs tmpfs tree/disk');
});
afterEach(() => void sh(`umount tree/disk; rm -rf ${root}`));

test.each([1, 100])('a file system that is mounted in the folder keeps its %i files, and is named', async (count) => {
  sh(`touch tree/own; cd tree/disk; seq ${count} | xargs touch`);
  await expect(removeTree(join(root, 'tree'))).rejects.toThrow(`'${root}/tree/disk', since it's on a different device`);
  expect(sh('ls tree; ls tree/disk | wc -l')).toBe(`disk\n${count}\n`);
});

test.each([1, 100])('a read-only disk with %i files fails the removal with one line', async (count) => {
  sh(`mkdir tree/disk/data; (cd tree/disk/data; seq ${count} | xargs touch); mount -o remount,ro tree/disk`);
  await expect(removeTree(join(root, 'tree/disk/data'))).rejects.toThrow(
    /^rm: cannot remove '.*\/data\/\d+': Read-only file system$/,
  );
});
