/** What a release has beside its packages. */
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { installedPath, version } from '../../src/lib/installation.ts';
import type { Bundle } from './bundle.ts';
import { packageFolders } from './licences.ts';
import { nodeVersion } from './runtime.ts';

/** Node.js and the libraries in the bundles and in the dashboard's page, as CycloneDX. */
export function billOfMaterials(bundles: readonly Bundle[]): string {
  const ofPage: string[] = JSON.parse(readFileSync(installedPath('dist/page-inputs.json'), 'utf8'));
  const libraries = packageFolders([...bundles.flatMap(({ inputs }) => inputs), ...ofPage]).map(componentOf);
  const runtime = {
    type: 'platform',
    name: 'node',
    version: nodeVersion,
    purl: `pkg:generic/node@${nodeVersion}`,
    cpe: `cpe:2.3:a:nodejs:node.js:${nodeVersion}:*:*:*:*:*:*:*`,
  };
  const bill = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { type: 'application', name: 'tscluster', version } },
    components: [runtime, ...new Map(libraries.map((one) => [one.purl, one])).values()],
  };
  return `${JSON.stringify(bill, undefined, 2)}\n`;
}

function componentOf(folder: string) {
  const library = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  return {
    type: 'library',
    name: library.name,
    version: library.version,
    purl: `pkg:npm/${library.name.replace('@', '%40')}@${library.version}`,
    licenses: [{ expression: library.license }],
  };
}

/** Writes the two files by which `tscluster install` knows the packages in this folder. */
export function sealRelease(folder: string): void {
  writeFileSync(join(folder, 'VERSION'), `${version}\n`);
  const names = readdirSync(folder).filter((name) => name.startsWith('tscluster'));
  const digestOf = (name: string) =>
    createHash('sha256')
      .update(readFileSync(join(folder, name)))
      .digest('hex');
  const lines = ['VERSION', ...names.sort()].map((name) => `${digestOf(name)}  ${name}\n`);
  writeFileSync(join(folder, 'SHA256SUMS'), lines.join(''));
}
