/** Debian packages of earlier releases, and of this tree under any version. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { bundles } from '../../scripts/package/bundle.ts';
import { writeDeb } from '../../scripts/package/formats.ts';
import { fetchRuntime } from '../../scripts/package/runtime.ts';
import { must, projectDir } from './hosts.ts';
import { buildPrevious, getVersion } from './previous-version.ts';

const arch = process.arch === 'x64' ? 'amd64' : process.arch;
const cache = '/var/cache/tscluster-test-debs';

/** Builds the package of a release with that release's own scripts, and moves it to `deb`. */
export async function packageRelease(commit: string, deb: string): Promise<void> {
  const work = mkdtempSync(join(dirname(deb), 'work-'));
  const checkout = dirname(dirname(await buildPrevious(work, commit)));
  // Packaging reads the licences of npm packages by their paths.
  const modules = readdirSync(join(projectDir, 'node_modules')).filter((name) => name !== 'raft-ts');
  for (const path of ['.cache', ...modules.map((name) => `node_modules/${name}`)])
    symlinkSync(join(projectDir, path), join(checkout, path));
  // Hosts need no npm package, whose build would ask for tools that this tree no longer has.
  const main = join(checkout, 'scripts/package/main.ts');
  writeFileSync(main, readFileSync(main, 'utf8').replace('buildClient(common.epochS, folder), ', ''));
  // Builds of one version sort by this time, and apt must take the checkout's package for the newer.
  const env = { ...process.env, SOURCE_DATE_EPOCH: '1700000000' };
  for (const script of [['scripts/page.ts'], ['scripts/package/main.ts', '--arch', arch, '--fast']])
    execFileSync(process.execPath, ['-C', 'source', ...script], { cwd: checkout, env, stdio: 'pipe' });
  const release = join(checkout, 'release');
  renameSync(join(release, readdirSync(release).find((name) => name.endsWith('.deb')) ?? ''), deb);
  rmSync(work, { recursive: true });
}

/** Returns a folder for `install --package` with an earlier release. A machine builds it once. */
export async function findReleaseFolder(commit: string): Promise<string> {
  const version = getVersion(commit);
  const folder = join(cache, version);
  if (existsSync(join(folder, 'VERSION'))) return folder;
  mkdirSync(folder, { recursive: true });
  await packageRelease(commit, getDebPath(folder, version));
  sealFolder(folder, version);
  return folder;
}

/**
 * Writes a folder for `install --package` in which this tree calls itself `version`. `edit` gets the
 * folder of the installed program.
 */
export async function writeTreeFolder(folder: string, version: string, edit?: (lib: string) => void): Promise<string> {
  const root = join(folder, 'root');
  mkdirSync(folder, { recursive: true });
  const content = { bundles: await bundles(), runtime: fetchRuntime(arch), epochS: Math.floor(Date.now() / 1000) };
  const built = await writeDeb(content, { folder, fast: true });
  await must('dpkg-deb', ['--raw-extract', built, root]);
  rmSync(built);
  edit?.(join(root, 'usr/lib/tscluster'));
  replaceIn(join(root, 'DEBIAN/control'), /^Version: .*/m, `Version: ${version}`);
  replaceIn(join(root, 'usr/lib/tscluster/package.json'), /"version":"[^"]*"/, `"version":"${version}"`);
  await must('dpkg-deb', ['-Znone', '--build', root, getDebPath(folder, version)]);
  rmSync(root, { recursive: true });
  sealFolder(folder, version);
  return folder;
}

export function getDebPath(folder: string, version: string): string {
  return join(folder, getDebName(version));
}

function getDebName(version: string): string {
  return `tscluster_${version.replace(/\+.*/, '')}_${arch}.deb`;
}

function replaceIn(file: string, pattern: RegExp, text: string): void {
  writeFileSync(file, readFileSync(file, 'utf8').replace(pattern, text));
}

function sealFolder(folder: string, version: string): void {
  const digest = createHash('sha256')
    .update(readFileSync(getDebPath(folder, version)))
    .digest('hex');
  writeFileSync(join(folder, 'SHA256SUMS'), `${digest}  ${getDebName(version)}\n`);
  writeFileSync(join(folder, 'VERSION'), version);
}
