import { existsSync, readdirSync } from 'node:fs';
import { delimiter, dirname } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Sets the `PATH` of tests. */
export function useDeclaredPath(): void {
  // Set-up makes this folder of links to what the project declares: no test passes because of a
  // program that happens to be here.
  const declared = fileURLToPath(new URL('../../.cache/path', import.meta.url));
  if (existsSync(declared)) process.env['PATH'] = declared;
  // What tests start through `env node` runs on the same Node.js as they do (scripts/test.ts). A
  // folder with other programs stays out.
  const nodeFolder = dirname(process.execPath);
  if (readdirSync(nodeFolder).length === 1) process.env['PATH'] = `${nodeFolder}${delimiter}${process.env['PATH']}`;
}
