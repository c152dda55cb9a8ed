/** Writes `dist/npm`, the content of the npm package. `scripts/prepare` runs it. */
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { build, transform } from 'esbuild';
import { installedPath } from '../../src/lib/installation.ts';
import { type Bundle, bundles, licences } from './bundle.ts';
import { exampleStacks, programFiles, writeFiles } from './tree.ts';

const root = installedPath('');
const folder = installedPath('dist/npm');
const client = 'src/client/index.ts';

/** Functions keep their names, and lines stay short, so that a stack trace can be read. */
async function shrink(bundle: Bundle): Promise<Bundle> {
  if (bundle.name === 'client') return { ...bundle, code: `require('./full.js');\n` };
  const options = { minify: true, keepNames: true, lineLimit: 200, format: 'cjs', target: 'node20' } as const;
  return { ...bundle, code: (await transform(bundle.code, options)).code };
}

rmSync(folder, { recursive: true, force: true });
const all = await bundles();
writeFiles(`${folder}/program`, {
  ...programFiles(await Promise.all(all.map(shrink))),
  'licenses.txt': licences(all.flatMap(({ inputs }) => inputs)),
});
writeFiles(folder, exampleStacks('.'));

await build({
  absWorkingDir: root,
  entryPoints: [client],
  outfile: `${folder}/client.js`,
  bundle: true,
  platform: 'node',
  target: 'node20',
  format: 'esm',
  plugins: [
    {
      // A library reads no file beside itself: its user may bundle it again.
      name: 'no-installation',
      setup: (builder) =>
        builder.onLoad({ filter: /lib\/installation\.ts$/ }, () => ({ contents: 'export const isPackaged = false' })),
    },
  ],
});

const flags = [
  ...['--ignoreConfig', '--noCheck', '--declaration', '--emitDeclarationOnly', '--exactOptionalPropertyTypes'],
  ...['--module', 'nodenext', '--lib', 'es2023', '--types', 'node', '--rootDir', 'src', '--outDir', `${folder}/types`],
];
execFileSync(installedPath('node_modules/.bin/tsc'), [...flags, client], { cwd: root, stdio: 'inherit' });
