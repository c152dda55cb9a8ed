/**
 * `npm run package [-- --arch amd64] [--fast]`: writes the packages and their checksums to
 * `release/`.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { messageOf } from '../../src/lib/errors.ts';
import { installedPath } from '../../src/lib/installation.ts';
import { bundles } from './bundle.ts';
import { writeArchive, writeDeb } from './formats.ts';
import { architectures, fetchRuntime } from './runtime.ts';

function commitTimeS(): number {
  const given = process.env['SOURCE_DATE_EPOCH'];
  try {
    return Number(given ?? execFileSync('git', ['log', '-1', '--format=%ct'], { cwd: installedPath('') }));
  } catch {
    throw new Error('git does not know the time of this commit: set SOURCE_DATE_EPOCH');
  }
}

async function main(): Promise<void> {
  const { arch, fast } = parseArgs({
    options: {
      arch: { type: 'string', multiple: true, default: architectures },
      fast: { type: 'boolean', default: false },
    },
  }).values;
  const runtimes = arch.map(fetchRuntime);
  const common = { bundles: await bundles(), epochS: commitTimeS() };
  const folder = installedPath('release');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder);
  const names: string[] = [];
  for (const runtime of runtimes) {
    for (const write of [writeDeb, writeArchive]) {
      const file = await write({ ...common, runtime }, { folder, fast });
      names.push(basename(file));
      console.log(`release/${basename(file)}  ${(statSync(file).size / 1e6).toFixed(1)} MB`);
    }
  }
  writeFileSync(join(folder, 'SHA256SUMS'), execFileSync('sha256sum', names, { cwd: folder }));
}

await main().catch((error: unknown) => {
  console.error(`package: ${messageOf(error)}`);
  process.exitCode = 1;
});
