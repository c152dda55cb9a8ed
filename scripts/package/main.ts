/**
 * `npm run package [-- --arch amd64] [--fast]`: makes a release in `release/`: the packages for
 * hosts and for npm, the list of what they bundle, and checksums.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { messageOf } from '../../src/lib/errors.ts';
import { installedPath, versionNumber } from '../../src/lib/installation.ts';
import { bundles } from './bundle.ts';
import { writeArchive, writeDeb } from './formats.ts';
import { billOfMaterials, sealRelease } from './release.ts';
import { architectures, fetchRuntime } from './runtime.ts';

function commitTimeS(): number {
  const given = process.env['SOURCE_DATE_EPOCH'];
  try {
    return Number(given ?? execFileSync('git', ['log', '-1', '--format=%ct'], { cwd: installedPath('') }));
  } catch {
    throw new Error('git does not know the time of this commit: set SOURCE_DATE_EPOCH');
  }
}

/** Without the checkout's scripts: npm would warn of `prepare` at each install. */
function packForNpm(folder: string): void {
  const pack = (cwd: string) =>
    execFileSync('npm', ['pack', '--loglevel=error', '--pack-destination', folder], { cwd });
  pack(installedPath(''));
  execFileSync('tar', ['-xzf', `tscluster-${versionNumber}.tgz`], { cwd: folder });
  const unpacked = join(folder, 'package');
  execFileSync('npm', ['pkg', 'delete', 'scripts'], { cwd: unpacked });
  pack(unpacked);
  rmSync(unpacked, { recursive: true });
}

async function main(): Promise<void> {
  const { arch, fast } = parseArgs({
    options: {
      arch: { type: 'string', multiple: true, default: architectures },
      fast: { type: 'boolean', default: false },
    },
  }).values;
  if (process.platform !== 'linux') throw new Error('it needs dpkg-deb and GNU tar: run it on Debian or Ubuntu');
  const runtimes = arch.map(fetchRuntime);
  const common = { bundles: await bundles(), epochS: commitTimeS() };
  const folder = installedPath('release');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder);
  for (const runtime of runtimes)
    for (const write of [writeDeb, writeArchive]) await write({ ...common, runtime }, { folder, fast });
  packForNpm(folder);
  writeFileSync(join(folder, `tscluster_${versionNumber}.cdx.json`), billOfMaterials(common.bundles));
  sealRelease(folder);
  for (const name of readdirSync(folder))
    console.log(`release/${name}  ${(statSync(join(folder, name)).size / 1e6).toFixed(1)} MB`);
}

await main().catch((error: unknown) => {
  console.error(`package: ${messageOf(error)}`);
  process.exitCode = 1;
});
