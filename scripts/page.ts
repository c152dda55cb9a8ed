/** Builds the dashboard's page into `dist/page`. */
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { build } from 'esbuild';
import { installedPath } from '../src/lib/installation.ts';

const outdir = installedPath('dist/page');

const { metafile } = await build({
  absWorkingDir: installedPath(''),
  entryPoints: ['main.tsx', 'style.css', 'index.html', 'icon.svg'].map((name) => `src/dashboard/page/${name}`),
  loader: { '.html': 'copy', '.svg': 'copy' },
  outdir,
  bundle: true,
  splitting: true, // the terminal and the charts load when they are first shown
  format: 'esm',
  minify: true,
  legalComments: 'none',
  metafile: true,
});

const built = Object.keys(metafile.outputs).map(installedPath);
for (const name of await readdir(outdir)) {
  if (/-\w{8}\.js$/.test(name) && !built.includes(join(outdir, name))) await rm(join(outdir, name));
}

await writeFile(installedPath('dist/page-inputs.json'), JSON.stringify(Object.keys(metafile.inputs)));

const packages = Object.keys(metafile.inputs).flatMap(
  (path) => /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? [],
);
const licenses = [...new Set(packages)].sort().map(async (name) => {
  return `${name}\n\n${await readFile(installedPath(`node_modules/${name}/LICENSE`), 'utf8')}`;
});
await writeFile(join(outdir, 'licenses.txt'), (await Promise.all(licenses)).join('\n\n'));
