/** Writes `dist/npm`, the content of the npm package. `npm pack` and `npm run package` run it. */
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { brotliCompressSync, constants } from 'node:zlib';
import { build, transform } from 'esbuild';
import { installedPath } from '../../src/lib/installation.ts';
import { type Bundle, bundles } from './bundle.ts';
import { collectLicences } from './licences.ts';
import { manual, programFiles, writeFiles } from './tree.ts';

const root = installedPath('');
const folder = installedPath('dist/npm');
const client = 'src/client/index.ts';

/** Functions keep their names, and lines stay short, so that a stack trace can be read. */
async function shrink(bundle: Bundle): Promise<Bundle> {
  const options = { minify: true, keepNames: true, lineLimit: 200, format: 'cjs', target: 'node26' } as const;
  return { ...bundle, code: (await transform(bundle.code, options)).code };
}

/** The full bundle is most of the package, and only commands that run for long need it. */
const unpacker = `const code = require('node:zlib').brotliDecompressSync(require('node:fs').readFileSync(__filename + '.br'));
require('node:vm').compileFunction(String(code), ['require', '__filename', '__dirname'], { filename: __filename })(require, __filename, __dirname);
`;

rmSync(folder, { recursive: true, force: true });
const all = await Promise.all((await bundles()).map(shrink));
writeFiles(`${folder}/program`, {
  ...programFiles(all),
  // A bundle of its own would take the package over 5 MB.
  'dist/cli/daemon.js': "require('./full.js');\n",
  'dist/cli/full.js': unpacker,
  'dist/cli/full.js.br': brotliCompressSync(all.find(({ name }) => name === 'full')?.code ?? '', {
    // The default of 11 makes each install from a git URL much slower.
    params: { [constants.BROTLI_PARAM_QUALITY]: 9 },
  }),
  'licenses.txt': collectLicences(all.flatMap(({ inputs }) => inputs)),
});
writeFiles(folder, manual());

await build({
  absWorkingDir: root,
  entryPoints: [client],
  outfile: `${folder}/client.js`,
  bundle: true,
  platform: 'node',
  target: 'node26',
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
  ...['--module', 'nodenext', '--lib', 'es2025', '--types', 'node', '--rootDir', 'src', '--outDir', `${folder}/types`],
];
const tsc = installedPath('node_modules/typescript/bin/tsc');
execFileSync(process.execPath, [tsc, ...flags, client], { cwd: root, stdio: 'inherit' });
