/** Builds what needs the network: the guests' roots and the packages that they install. */
import { spawnSync } from 'node:child_process';
import { openSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { bundles } from '../../scripts/package/bundle.ts';
import { writeDeb } from '../../scripts/package/formats.ts';
import { sealRelease } from '../../scripts/package/release.ts';
import { fetchRuntime } from '../../scripts/package/runtime.ts';
import { messageOf } from '../../src/lib/errors.ts';
import { hostPrograms } from '../../src/worker/system/programs.ts';
import { packageRelease } from '../e2e/debs.ts';
import { projectDir } from '../e2e/hosts.ts';
import { hasPreviousCommit } from '../e2e/previous-version.ts';
import { arm64Dir, cached, empty, oldDebs, rootDirOf, runDir, suites } from './files.ts';

const log = join(runDir, 'prepare.log');
const epochS = Math.floor(Date.now() / 1000);

function run(program: string, args: readonly string[]): void {
  const output = openSync(log, 'a');
  if (spawnSync(program, args, { cwd: projectDir, stdio: ['ignore', output, output] }).status !== 0)
    throw new Error(`${program} ${args.join(' ')} failed: see ${log}`);
}

async function buildRoot(scriptName: string, folder: string, ...args: readonly string[]): Promise<void> {
  const script = join(projectDir, 'test/hosts', scriptName);
  const packages = [...new Set(['libatomic1', ...hostPrograms.map((program) => program.package)])].sort();
  await cached(folder, [readFileSync(script, 'utf8'), ...packages], () =>
    run('bash', [script, folder, ...args, ...packages]),
  );
}

async function packageCheckout(arch: string): Promise<void> {
  await writeDeb({ bundles: await bundles(), runtime: fetchRuntime(arch), epochS }, { folder: runDir, fast: true });
}

async function main(): Promise<void> {
  if (process.arch !== 'x64') throw new Error("it needs amd64, because the guests run this machine's programs");
  empty(runDir);
  for (const suite of Object.values(suites)) await buildRoot('root.sh', rootDirOf(suite), suite);
  await packageCheckout('amd64');
  if (process.env['GUESTS'] === 'arm64') {
    await buildRoot('root-arm64.sh', arm64Dir);
    await packageCheckout('arm64');
  }
  sealRelease(runDir);
  for (const [commit, deb] of Object.entries(oldDebs))
    if (hasPreviousCommit(commit)) await cached(dirname(deb), [commit], () => packageRelease(commit, deb));
  console.error(`test:hosts: the guests' logs are in ${runDir}`);
}

await main().catch((error: unknown) => {
  console.error(`test:hosts: ${messageOf(error)}`);
  process.exitCode = 1;
});
