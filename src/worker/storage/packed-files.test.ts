import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { type TarEntry, tarHeader } from '../../lib/tar.ts';
import { addMountPoint, unpackFiles } from './packed-files.ts';

function entry(type: TarEntry['type'], name: string): Buffer {
  return tarHeader({
    type,
    name,
    target: '..',
    mode: 0o755,
    uid: 0,
    gid: 0,
    size: 0,
    modifiedAt: 0,
    major: 0,
    minor: 0,
  });
}

const start = [entry('folder', 'files'), entry('link', 'files/up')];

function scratch(): string {
  const top = mkdtempSync(join(tmpdir(), 'tsc-packed-'));
  onTestFinished(() => rmSync(top, { recursive: true }));
  return top;
}

test.each(['files/../x', 'files/up/x', 'files/up', 'files/up/', 'files', 'filesx'])(
  'the entry %s is refused',
  async (name) => {
    const top = scratch();
    await expect(
      unpackFiles(Buffer.concat([...start, entry('file', name)]), join(top, '0'), userInfo()),
    ).rejects.toThrow('unusable');
    expect(readdirSync(top)).toEqual(['0']);
  },
);

test('no mount point is made behind a link', async () => {
  const top = scratch();
  await unpackFiles(Buffer.concat(start), join(top, '0'), userInfo());
  await addMountPoint(join(top, '0'), 'up/x', true);
  expect(readdirSync(top)).toEqual(['0']);
});
