import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { addDockerFiles, omitMounted, planDockerFiles } from './docker-files.ts';

test.each([
  ['mkdir etc', [], '.dockerenv etc etc/mtab'],
  ['mkdir etc; ln -s /nowhere etc/mtab; ln -s /nowhere .dockerenv', [], ''],
  ['mkdir -p a/b; ln -s ../../../a/b etc', [], '.dockerenv a a/b a/b/mtab'],
  ['ln -s /tmp etc', [], '.dockerenv'],
  ['ln -s etc etc', [], '.dockerenv'],
  ['touch etc', [], '.dockerenv'],
  ['mkdir etc', ['/etc/mtab', '/.dockerenv'], ''],
  ['mkdir a; ln -s a etc', ['/a/mtab'], '.dockerenv'],
])('the image "%s" with the mounts %j gets "%s"', async (script, targets, added) => {
  const folder = mkdtempSync(join(tmpdir(), 'docker-files-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [image, upper] = [join(folder, 'image'), join(folder, 'upper')];
  for (const one of [image, upper]) mkdirSync(one);
  execFileSync('sh', ['-ec', script], { cwd: image });
  const files = omitMounted(await planDockerFiles(image), targets);
  await addDockerFiles(files, [{ type: 'overlay', source: 'overlay', options: [`upperdir=${upper}`] }], folder);
  expect(readdirSync(upper, { recursive: true }).sort().join(' ')).toBe(added);
});
