/** The folder in which other shells find this user's cluster. It is removed with the cluster. */
import { mkdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export const home = join(tmpdir(), `tscluster-dev-${process.getuid?.() ?? ''}`);

/** The process that runs the cluster accepts commands on this socket. */
export const controlSocket = join(home, 'control');

/**
 * Creates the folder anew, which removes the leftovers of a killed run. Only the owner may read the
 * folder, because it has the nodes' keys.
 */
export async function makeHome(folders: readonly string[]): Promise<void> {
  await removeHome();
  await mkdir(home, { mode: 0o700 });
  for (const folder of folders) await mkdir(join(home, folder));
}

export function removeHome(): Promise<void> {
  return rm(home, { recursive: true, force: true, maxRetries: 5 });
}
