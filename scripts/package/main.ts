/**
 * `npm run package [-- --arch amd64] [--fast]`: makes a release in `release/`: the packages for
 * hosts and for npm, the list of what they bundle, and checksums. It starts only Node.js, npm and
 * git, and leaves the check of types to `npm run lint`.
 */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { messageOf } from '../../src/lib/errors.ts';
import { installedPath, versionNumber } from '../../src/lib/installation.ts';
import { bundles } from './bundle.ts';
import { writeArchive, writeDeb, writeNpmPackage } from './formats.ts';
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

async function runNode(args: readonly string[]): Promise<void> {
  await promisify(execFile)(process.execPath, args, { cwd: installedPath('') }).catch(({ stdout, stderr }) => {
    throw new Error(`node ${args.join(' ')} failed:\n${stdout}${stderr}`);
  });
}

async function buildClient(epochS: number, folder: string): Promise<void> {
  await runNode(['-C', 'source', 'scripts/package/npm.ts']);
  await writeNpmPackage(epochS, folder);
  // `bin/tscluster` prefers an earlier build to `dist/npm`, and must not run the code of that time.
  if (existsSync(installedPath('dist/cli/main.js')))
    await runNode(['node_modules/typescript/bin/tsc', '-b', '--noCheck', 'packages/raft-ts', 'src']);
}

async function main(): Promise<void> {
  const { arch, fast } = parseArgs({
    options: {
      arch: { type: 'string', multiple: true, default: architectures },
      fast: { type: 'boolean', default: false },
    },
  }).values;
  const runtimes = [...new Set(arch)].map((one) => fetchRuntime(one));
  const common = { bundles: await bundles(), epochS: commitTimeS() };
  const folder = installedPath('release');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder);
  const forHosts = runtimes.flatMap((runtime) =>
    [writeDeb, writeArchive].map((write) => write({ ...common, runtime }, { folder, fast })),
  );
  await Promise.all([buildClient(common.epochS, folder), ...forHosts]);
  writeFileSync(join(folder, `tscluster_${versionNumber}.cdx.json`), billOfMaterials(common.bundles));
  sealRelease(folder);
  for (const name of readdirSync(folder))
    console.log(`release/${name}  ${(statSync(join(folder, name)).size / 1e6).toFixed(1)} MB`);
}

await main().catch((error: unknown) => {
  console.error(`package: ${messageOf(error)}`);
  process.exitCode = 1;
});
