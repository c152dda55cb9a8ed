/** The licence texts of the npm packages in a bundle. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { installedPath } from '../../src/lib/installation.ts';

/** Lists the folders of the npm packages that these files belong to. */
export function packageFolders(inputs: readonly string[]): readonly string[] {
  const folders = new Set(inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []));
  return [...folders].sort().map((folder) => resolve(installedPath(''), folder));
}

/** Joins the texts for these files of a bundle. Errors: a package has none. */
export function collectLicences(inputs: readonly string[]): string {
  return packageFolders(inputs).map(readLicence).join('\n');
}

function readLicence(folder: string): string {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const find = (pattern: RegExp): readonly string[] =>
    readdirSync(folder)
      .sort()
      .flatMap((file) => (pattern.test(file) ? join(folder, file) : []));
  const read = (path: string): string => readFileSync(path, 'utf8');
  const supplied = `packaging/licences/${name.replace('@', '').replace('/', '-')}.txt`;
  const texts = [...find(/^licen[cs]e/i), installedPath(supplied)].filter(existsSync).map(read);
  if (texts.join('').trim() === '')
    throw new Error(`${name} cannot be bundled: it has no text of its licence (${license}). Put it into ${supplied}`);
  return [`==== ${name} ${version} (${license})\n`, ...texts, ...find(/^notice/i).map(read)].join('\n');
}
