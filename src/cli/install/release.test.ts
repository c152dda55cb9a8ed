import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readRelease } from './release.ts';

const deb = 'tscluster_0.10.0_amd64.deb';
const sum = createHash('sha256').update('package').digest('hex');

function read(changed: Record<string, string | undefined>) {
  const dir = mkdtempSync(join(tmpdir(), 'release-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const SHA256SUMS = `${sum}  ${deb}\r\n${sum} *tscluster_0.10.0_arm64.deb\r\n`;
  for (const [name, text] of Object.entries({ VERSION: '0.10.0+abc\r\n', SHA256SUMS, [deb]: 'package', ...changed }))
    if (text !== undefined) writeFileSync(join(dir, name), text);
  return readRelease(dir);
}

test('a copy of a release may lack an architecture', async () => {
  const { version, packages } = await read({});
  expect([version, ...packages.keys()]).toEqual(['0.10.0+abc', 'amd64']);
});

test.each([
  [{ [deb]: 'pack' }, 'does not match SHA256SUMS'],
  [{ VERSION: '0.11.0' }, 'has no .deb of 0.11.0'],
  [{ VERSION: '0.9.0+abc' }, 'has 0.9.0+abc, and this client installs 0.10.0 or newer'],
  [{ VERSION: '' }, 'has no version'],
  [{ SHA256SUMS: undefined }, 'npm run package'],
])('a folder with %j is refused', async (changed, text) => {
  await expect(read(changed)).rejects.toThrow(text);
});
