/** A build of this tree that pretends to be the next release, and stores a kind that this one does not know. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { versionNumber } from '../../src/lib/installation.ts';
import { projectDir } from './hosts.ts';

const [major, minor] = versionNumber.split('.').map(Number);
export const laterVersion = `${major}.${minor + 1}.0`;
/** A service with this label makes the later build store the unknown kind. */
export const laterLabel = 'later';

/** Turns an installed program into the later one. `root` has its `package.json` and `dist/cli`. */
export function makeLater(root: string): void {
  const manifest = join(root, 'package.json');
  writeFileSync(manifest, JSON.stringify({ ...JSON.parse(readFileSync(manifest, 'utf8')), version: laterVersion }));
  const addKind = `entryKinds.set('later services', (c) => c.table === 'service' && '${laterLabel}' in (c.object?.spec.Labels ?? {}));`;
  for (const bundle of ['daemon.js', 'full.js']) {
    const path = join(root, 'dist/cli', bundle);
    const text = readFileSync(path, 'utf8');
    const start = 'function readableKinds(){';
    if (!text.includes(start)) throw new Error(`${path} has no "${start}"`);
    // A node calls this before it reads or writes a kind.
    writeFileSync(path, text.replace(start, `${start} ${addKind}`));
  }
}

/** Makes the later program in `folder`, and returns its executable. */
export function laterProgram(folder: string): string {
  const root = join(folder, 'later');
  cpSync(join(projectDir, 'dist/bundle'), root, { recursive: true });
  makeLater(root);
  return join(root, 'bin/tscluster');
}
