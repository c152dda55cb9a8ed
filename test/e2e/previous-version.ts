/** Earlier versions of tscluster, built from the repository's history. */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  cpSync,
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
import { build } from 'esbuild';
import { execute, type Host, projectDir } from './hosts.ts';

/** The commit of every release by its name, oldest first. The first three share the version 0.1.0. */
export const commitOf = {
  '9e4b1e2': '9e4b1e2cc3fb26e2b690d1e4378719d5c1fbd195',
  '3f7fa91': '3f7fa91162dec287e94640ea2c9b6639a22c7d83',
  d540bd71: 'd540bd71fea24b4fe241d005311fd83243daa775',
  '0.2.0': '10407aa5b60c65a063281f186102a0aecfccb192',
  '0.3.0': '25b9f8c88a4601b61eb5208f98ea706091c7a077',
  '0.4.0': '09dd4e6610dee40ee6dbb4ab4ff43e533f6bc64e',
  '0.5.0': 'aaf33e88fd7b518ffce4f81af77e44ddf6cc5f67',
  '0.6.0': '64d2bf37576baaeb52d966acb0177729fac2f931',
  '0.7.0': 'd6652cbe84152c5c056832ad1b379296a855d432',
  '0.8.0': 'a67ed85a420dfc406f899c0f528db6f0dac6481a',
  '0.9.0': 'b257f3d32d8e1d3a39b29f017b0ed7350653710d',
  '0.10.0': '7a21b52f411d252b09e807982f64ebf111f1fe34',
} as const;
export type Commit = (typeof commitOf)[keyof typeof commitOf];
/** Every released commit, oldest first. Each has a fixture, and an upgrade test starts from it. */
export const releases: readonly string[] = Object.values(commitOf);
export const lastRelease = releases[releases.length - 1] as Commit;

/** Whether a released commit is older than the named release. */
export function isBefore(commit: string, name: keyof typeof commitOf): boolean {
  return releases.indexOf(commit) < releases.indexOf(commitOf[name]);
}

/** The version that a released commit reports. Its number decides whether today's leader accepts it. */
export function getVersion(commit: string): string {
  const name = Object.keys(commitOf)[releases.indexOf(commit)];
  if (name === undefined) throw new Error(`${commit} is not the whole commit of a release in commitOf`);
  return `${name.includes('.') ? name : '0.1.0'}+${commit.slice(0, 8)}`;
}

/** Outside the clone, so that a fresh one finds them. */
const cache = '/var/cache/tscluster-test-releases';
const git = ['-c', 'safe.directory=*', '-C', projectDir];

export function hasPreviousCommit(commit: string): boolean {
  return spawnSync('git', [...git, 'cat-file', '-e', commit]).status === 0;
}

/** Its executable. A machine builds it once for each set of npm packages. Do not write beside it. */
export async function previousProgram(commit: string): Promise<string> {
  const packages = createHash('sha256')
    .update(readFileSync(join(projectDir, 'package-lock.json')))
    .digest('hex');
  const folder = join(cache, `${getVersion(commit)}-${packages.slice(0, 12)}`);
  const program = join(folder, 'previous/bin/tscluster');
  if (existsSync(folder)) return program;
  mkdirSync(cache, { recursive: true });
  const draft = mkdtempSync(join(cache, 'draft-'));
  try {
    await buildPrevious(draft, commit);
    await copyPackages(draft);
    chmodSync(draft, 0o755); // some tests run it as another user
    renameSync(draft, folder);
  } catch (error) {
    if (!existsSync(folder)) throw error; // otherwise another test file was faster
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return program;
}

/** Runs a release's own command line against the host, since today's need not understand its daemon. */
export function connectPrevious(program: string, host: Host): Pick<Host, 'cli' | 'ok'> {
  const env = { TSCLUSTER_HOST: `unix://${host.socket}`, HOME: host.dir };
  const cli = (args: readonly string[], input = '') => execute(process.execPath, [program, ...args], { input, env });
  return {
    cli,
    async ok(args, input) {
      const { code, stdout, stderr } = await cli(args, input);
      if (code !== 0) throw new Error(`${program} ${args.join(' ')} on ${host.name}: ${stderr || stdout}`);
      return stdout;
    },
  };
}

/** Replaces the link to this clone's npm packages with a copy of those that the release imports. */
async function copyPackages(folder: string): Promise<void> {
  const { metafile } = await build({
    entryPoints: [join(folder, 'previous/dist/cli/main.js')],
    absWorkingDir: folder,
    preserveSymlinks: true,
    platform: 'node',
    format: 'esm',
    bundle: true,
    metafile: true,
    write: false,
  });
  const paths = Object.keys(metafile.inputs).flatMap((path) => /^node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []);
  rmSync(join(folder, 'node_modules'));
  for (const path of new Set(paths)) cpSync(join(projectDir, path), join(folder, path), { recursive: true });
}

/**
 * Builds it below `folder`, with its own raft-ts and today's npm packages. Returns its executable.
 */
export async function buildPrevious(folder: string, commit: string): Promise<string> {
  const root = join(folder, 'previous');
  const raft = join(root, 'packages/raft-ts');
  mkdirSync(join(root, 'node_modules'), { recursive: true });
  const input = execFileSync('git', [...git, 'archive', commit], { maxBuffer: 2 ** 30 });
  execFileSync('tar', ['-xC', root], { input });
  const manifest = join(root, 'package.json');
  const version = getVersion(commit);
  writeFileSync(manifest, JSON.stringify({ ...JSON.parse(readFileSync(manifest, 'utf8')), version }));
  symlinkSync(join(projectDir, 'node_modules'), join(folder, 'node_modules'));
  symlinkSync('../packages/raft-ts', join(root, 'node_modules/raft-ts'));
  await Promise.all([root, raft].map(stripTypes));
  return join(root, 'bin/tscluster');
}

/** Writes `dist` as the compiler would, without the minute that checking types takes. */
async function stripTypes(root: string): Promise<void> {
  const outbase = join(root, 'src');
  const names = readdirSync(outbase, { recursive: true, encoding: 'utf8' });
  const entryPoints = names.filter((name) => /(?<!\.test)\.ts$/.test(name)).map((name) => join(outbase, name));
  const { outputFiles } = await build({ entryPoints, outbase, outdir: join(root, 'dist'), write: false });
  for (const { path, text } of outputFiles) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text.replace(/("\.\.?\/[^"]+)\.ts"/g, '$1.js"'));
  }
}
