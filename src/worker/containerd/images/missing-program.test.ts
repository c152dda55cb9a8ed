import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { lacksProgram } from './missing-program.ts';

const root = mkdtempSync(join(tmpdir(), 'tsc-image-'));
afterAll(() => rmSync(root, { recursive: true }));
for (const folder of ['usr/bin', 'srv']) mkdirSync(join(root, folder), { recursive: true });
for (const file of ['usr/bin/sh', 'srv/run']) writeFileSync(join(root, file), '');
const links = { bin: 'usr/bin', 'usr/bin/tool': '/data/tool', app: '/data/app', www: '/srv' };
for (const [path, target] of Object.entries(links)) symlinkSync(target, join(root, path));

test.each([
  ['sh', [], false],
  ['/bin/sh', [], false],
  ['./run', [], false],
  ['run', [], true],
  ['curl', [], true],
  ['curl', ['/data', '/etc/hosts', '/bin/cu'], true],
  ['/no/such', [], true],
  ['/bin/sh/below', [], true],
  ['curl', ['/opt'], false],
  ['curl', ['/usr/bin/'], false],
  ['/data/start', ['/data'], false],
  ['./start', ['/srv'], false],
  ['/www/start', ['/srv'], false],
  ['tool', ['/data'], false],
  ['/app/start', ['/data'], false],
])('with the program %s and the mounts %j, the image is at fault: %s', async (program, mounted, isLacking) => {
  expect(await lacksProgram(root, program, { env: ['PATH=/opt/bin:/bin'], cwd: '/srv', mounted })).toBe(isLacking);
});
