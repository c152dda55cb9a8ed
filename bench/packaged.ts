import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { bundles } from '../scripts/package/bundle.ts';
import { fetchRuntime } from '../scripts/package/runtime.ts';
import { commandLink, tree, writeTree } from '../scripts/package/tree.ts';

/**
 * Lays this checkout out as the packages do, with their Node.js, until this process exits. Returns
 * the command.
 */
export async function packagedCommand(): Promise<readonly string[]> {
  const runtime = fetchRuntime(process.arch === 'x64' ? 'amd64' : process.arch);
  const prefix = mkdtempSync(join(tmpdir(), 'tscluster-package-'));
  process.once('exit', () => rmSync(prefix, { recursive: true, force: true }));
  writeTree(prefix, await tree(prefix, { bundles: await bundles(), runtime, epochS: 0 }));
  return ['env', `NODE_COMPILE_CACHE=${join(prefix, 'cache')}`, join(prefix, commandLink)];
}
