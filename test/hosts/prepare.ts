/** Builds what needs the network: the guests' roots and the packages that they install. */
import { spawnSync } from 'node:child_process';
import { openSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { bundles } from '../../scripts/package/bundle.ts';
import { writeDeb } from '../../scripts/package/formats.ts';
import { sealRelease } from '../../scripts/package/release.ts';
import { fetchRuntime } from '../../scripts/package/runtime.ts';
import { messageOf } from '../../src/lib/errors.ts';
import { hostPrograms } from '../../src/worker/system/programs.ts';
import { projectDir } from '../e2e/hosts.ts';
import { buildPrevious, hasPreviousCommit } from '../e2e/previous-version.ts';
import { arm64Dir, cached, empty, oldDebs, rootDirOf, runDir, suites } from './files.ts';

const log = join(runDir, 'prepare.log');
const epochS = Math.floor(Date.now() / 1000);

function run(program: string, args: readonly string[], cwd = projectDir): void {
  const output = openSync(log, 'a');
  // Builds of one version sort by this time, and apt must take the checkout's package for the newer.
  const env = { ...process.env, SOURCE_DATE_EPOCH: String(epochS - 1) };
  if (spawnSync(program, args, { cwd, env, stdio: ['ignore', output, output] }).status !== 0)
    throw new Error(`${program} ${args.join(' ')} failed: see ${log}`);
}

async function packageRelease(commit: string, deb: string): Promise<void> {
  const work = join(dirname(deb), 'work');
  const checkout = dirname(dirname(await buildPrevious(work, commit)));
  // Packaging reads the licences of npm packages by their paths.
  const modules = readdirSync(join(projectDir, 'node_modules')).filter((name) => name !== 'raft-ts');
  for (const path of ['.cache', ...modules.map((name) => `node_modules/${name}`)])
    symlinkSync(join(projectDir, path), join(checkout, path));
  // Guests need no npm package, whose build would ask for tools that this tree no longer has.
  const main = join(checkout, 'scripts/package/main.ts');
  writeFileSync(main, readFileSync(main, 'utf8').replace('buildClient(common.epochS, folder), ', ''));
  for (const script of [['scripts/page.ts'], ['scripts/package/main.ts', '--arch', 'amd64', '--fast']])
    run(process.execPath, ['-C', 'source', ...script], checkout);
  const release = join(checkout, 'release');
  renameSync(join(release, readdirSync(release).find((name) => name.endsWith('.deb')) ?? ''), deb);
  rmSync(work, { recursive: true });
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
