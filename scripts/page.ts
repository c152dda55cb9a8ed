/** Builds the dashboard's page into `dist/page`. */
import { readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { build } from 'esbuild';
import { installedPath } from '../src/lib/installation.ts';
import { collectLicences } from './package/licences.ts';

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

await writeFile(join(outdir, 'licenses.txt'), collectLicences(Object.keys(metafile.inputs)));
