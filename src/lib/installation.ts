/**
 * Where this program's own files are. It runs from the sources, from `dist`, or bundled in a
 * package. A bundle has no files for its modules, so only this module may use `import.meta`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/**
 * The absolute path of a file, given relative to the repository's root. A package contains only
 * the files that `scripts/package/tree.ts` copies.
 */
export function installedPath(path: string): string {
  return fileURLToPath(new URL(`../../${path}`, import.meta.url));
}

const manifest = JSON.parse(readFileSync(installedPath('package.json'), 'utf8')) as {
  readonly version: string;
  /** Set by `npm run package`. */
  readonly isPackaged?: boolean;
};

export const { isPackaged = false } = manifest;

/** A checkout's build writes this file. A package has the commit in its manifest's version. */
const commitFile = installedPath('dist/commit');
const commit = existsSync(commitFile) ? readFileSync(commitFile, 'utf8') : '';

/** Such as `0.2.0+1a2b3c4d`. A build outside of git has no commit. */
export const version = commit === '' ? manifest.version : `${manifest.version}+${commit}`;
/** The version without the commit, as in the names of packages. */
export const versionNumber = version.replace(/\+.*/, '');

/** The arguments with which Node.js runs `tscluster`, in the directory `installedPath('')`. */
export const mainArgs: readonly string[] = import.meta.url.endsWith('.ts')
  ? ['-C', 'source', installedPath('src/cli/main.ts')]
  : [installedPath('dist/cli/main.js')];
