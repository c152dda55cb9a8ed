/** Earlier versions of tscluster, built from the repository's history. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';
import { projectDir } from './hosts.ts';

/** Every released commit, oldest first. Each has a fixture, and the upgrade test starts from it. */
export const releases = [
  '9e4b1e2cc3fb26e2b690d1e4378719d5c1fbd195',
  '3f7fa91162dec287e94640ea2c9b6639a22c7d83',
  'd540bd71fea24b4fe241d005311fd83243daa775',
] as const;
/** Differs from this version even between releases, as it does in a real upgrade. */
export const previousVersion = '0.0.0-previous';

const git = ['-c', 'safe.directory=*', '-C', projectDir];

export function hasPreviousCommit(commit: string): boolean {
  return spawnSync('git', [...git, 'cat-file', '-e', commit]).status === 0;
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
  writeFileSync(join(root, 'package.json'), JSON.stringify({ type: 'module', version: previousVersion }));
  symlinkSync(join(projectDir, 'node_modules'), join(folder, 'node_modules'));
  symlinkSync(raft, join(root, 'node_modules/raft-ts'));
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
