/** What runs keep in `.cache`: what is slow to build, and the logs of the last one. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { versionNumber } from '../../src/lib/installation.ts';
import { projectDir } from '../e2e/hosts.ts';
import { commitOf, getVersion, lastRelease } from '../e2e/previous-version.ts';

const cache = join(projectDir, '.cache/hosts');

/** The guests' versions of Debian. */
export const suites = { 12: 'bookworm', 13: 'trixie' };
export type Debian = keyof typeof suites;
/** What `root.sh` makes. */
export const rootDirOf = (suite: string) => join(cache, suite);
/** What `root-arm64.sh` makes. */
export const arm64Dir = join(cache, 'arm64');
/** The packages, and for each guest its console, its journal and the commands that it ran. */
export const runDir = join(cache, 'last-run');
/** The packages of the releases that guests begin with, by commit. */
export const oldDebs: Readonly<Record<string, string>> = Object.fromEntries(
  [commitOf['3f7fa91'], commitOf.d540bd71, commitOf['0.7.0'], lastRelease].map((commit) => [
    commit,
    join(cache, getVersion(commit), 'tscluster.deb'),
  ]),
);
export const debName = (arch: string) => `tscluster_${versionNumber}_${arch}.deb`;

export function empty(folder: string): void {
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
}

/** Fills the folder anew, unless an earlier run has finished that with the same inputs. */
export async function cached(folder: string, inputs: readonly string[], fill: () => unknown): Promise<void> {
  const stamp = join(folder, 'inputs');
  const digest = createHash('sha256').update(inputs.join('\n')).digest('hex');
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === digest) return;
  console.error(`test:hosts: building ${folder}, which later runs reuse`);
  empty(folder);
  await fill();
  writeFileSync(stamp, digest);
}
