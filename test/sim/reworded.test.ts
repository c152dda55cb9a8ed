/** No decision reads a message: with every sentence of the source changed, a seed runs the same. */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import ts from 'typescript-6';
import { expect, onTestFinished, test } from 'vitest';
import { commonKinds } from '../../src/model/kinds.ts';

const root = join(import.meta.dirname, '../..');
const seeds = process.env['SEEDS'] ?? '3..6';
const run = promisify(execFile);

/** Values that only look like prose: the compiler holds their writers and readers together. */
const constants = /^(node removed|node down too long|drain cancelled|rolled back|out of memory|unhealthy container)$/;
/** The names of kinds look like prose too, but clusters have stored them. */
const storedNames = new Set(commonKinds);

/**
 * Gives each sentence capitals of its own, so that no copy of it and no pattern matches it. In lower
 * case the two traces can still be compared.
 */
function reworded(path: string, source: string): string {
  const letters = source.split('');
  const visit = (node: ts.Node) => {
    ts.forEachChild(node, visit);
    const isText = ts.isStringLiteral(node) || ts.isTemplateLiteralToken(node);
    if (!isText || !/[a-z]{2} | [a-z]{2}/.test(node.text) || constants.test(node.text) || storedNames.has(node.text))
      return;
    const bits = createHash('sha256')
      .update(`${path.slice(root.length)}${node.pos}`)
      .digest();
    for (let at = node.getStart(); at < node.end; at++)
      if (/[a-z]/.test(letters[at]) && letters[at - 1] !== '\\' && bits[at % 32] % 4 > 0)
        letters[at] = letters[at].toUpperCase();
  };
  visit(ts.createSourceFile(path, source, ts.ScriptTarget.Latest, true));
  return letters.join('');
}

async function traceOf(change: typeof reworded): Promise<string> {
  // The program finds its package from its own place.
  const folder = await mkdtemp(join(root, 'dist/sim-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const outfile = join(folder, 'main.mjs');
  const load = async ({ path }) =>
    path.startsWith(join(root, 'src'))
      ? { contents: change(path, await readFile(path, 'utf8')), loader: 'ts' }
      : undefined;
  await build({
    entryPoints: [join(root, 'test/sim/main.ts')],
    outfile,
    bundle: true,
    format: 'esm',
    platform: 'node',
    conditions: ['source'],
    banner: { js: "const require = (await import('node:module')).createRequire(import.meta.url);" },
    plugins: [{ name: 'reword', setup: ({ onLoad }) => onLoad({ filter: /\.ts$/ }, load) }],
  });
  const { stdout } = await run(process.execPath, [outfile, '--trace', '--seeds', seeds], { maxBuffer: 2 ** 28 }).catch(
    (failed) => failed,
  );
  return stdout;
}

const commitsIn = (trace: string) =>
  trace
    .toLowerCase()
    .split('\n')
    .filter((line) => /^\d+ (\w+ v\d+ |failed)/.test(line));

test('with every message reworded, the simulator decides the same', async () => {
  const [plain, changed] = [await traceOf((_, source) => source), await traceOf(reworded)];
  expect([plain, changed].map((trace) => trace.includes('moving volume'))).toEqual([true, false]);
  const [expected, found] = [commitsIn(plain), commitsIn(changed)];
  const at = expected.findIndex((line, nth) => line !== found[nth]);
  expect(found.slice(at).slice(0, 3)).toEqual(expected.slice(at).slice(0, 3));
  expect(found.length).toBeGreaterThan(1000);
});
