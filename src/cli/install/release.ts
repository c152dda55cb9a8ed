/** The folder that `npm run package` writes. */

import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { invalid, messageOf } from '../../lib/errors.ts';
import { codeOf, fileError, readUserFile } from '../../lib/user-file.ts';
import { isTooOld, oldestPeer } from '../../model/oldest-peer.ts';

export interface Package {
  readonly path: string;
  readonly sha256: string;
}

export interface Release {
  /** The version with its commit, as a daemon reports it. */
  readonly version: string;
  /** The packages, by Debian's name of the architecture. */
  readonly packages: ReadonlyMap<string, Package>;
}

const advice = '--package takes the folder that "npm run package" writes';

/**
 * Reads the folder of a release, and verifies its packages. A copy of the folder may leave packages
 * out. Errors: `invalid` for a damaged package, a release that is too old, or a folder that is no
 * release.
 */
export async function readRelease(folder: string): Promise<Release> {
  const version = await readText(join(folder, 'VERSION'));
  const number = /^(\d+\.\d+\.\d+[\w.-]*)(\+[\w.-]+)?$/.exec(version)?.[1];
  if (number === undefined) throw invalid(`${join(folder, 'VERSION')} has no version: ${advice}`);
  if (isTooOld(version))
    throw invalid(`${folder} has ${version}, and this client installs ${oldestPeer} or newer: give a newer --package`);
  const sums = await readText(join(folder, 'SHA256SUMS'));
  const packages = new Map<string, Package>();
  for (const [, sha256 = '', name = '', arch = ''] of sums.matchAll(/([0-9a-f]{64})[ \t*]+(\S+_(\w+)\.deb)\s*$/gm)) {
    if (name !== `tscluster_${number}_${arch}.deb`) continue;
    const path = join(folder, name);
    const digest = await digestOf(path);
    if (digest === undefined) continue;
    if (digest !== sha256) throw invalid(`${path} does not match SHA256SUMS: copy or build it again`);
    packages.set(arch, { path, sha256 });
  }
  if (packages.size === 0) throw invalid(`${folder} has no .deb of ${number} that SHA256SUMS lists: ${advice}`);
  return { version, packages };
}

async function readText(path: string): Promise<string> {
  try {
    return (await readUserFile(path, 'a file of settings')).toString().trim();
  } catch (error) {
    throw invalid(`${messageOf(error)}: ${advice}`);
  }
}

async function digestOf(path: string): Promise<string | undefined> {
  const hash = createHash('sha256');
  try {
    for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw fileError(path, error);
  }
  return hash.digest('hex');
}
