/**
 * Converts the files of the first release (9e4b1e2). Each step only adds to one file, and replaces
 * it atomically. So a power cut loses nothing, and that release still starts with these files. That
 * release may then write its own forms again, which is why the steps look at a file's content and
 * not at a format number.
 */

import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeAtomically } from '../../lib/atomic-file.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Random } from '../../lib/random.ts';
import { createSealer, type DataKey, newDataKey } from '../../pki/sealer.ts';
import { readJson } from '../../worker/system/files.ts';

/**
 * Converts the identity and the network's state. A file that is not recognised is left for its
 * reader to judge.
 */
export async function convertFiles(dataDir: string, random: Random): Promise<void> {
  const identityPath = join(dataDir, 'identity.json');
  const identity = await readJson<{ format?: unknown; raft?: { dataKeys?: unknown } } | null>(identityPath);
  if (identity?.format === 1 && identity.raft && identity.raft.dataKeys === undefined) {
    const raft = { ...identity.raft, dataKeys: await dataKeysIn(join(dataDir, 'raft'), random) };
    await writeAtomically(identityPath, `${JSON.stringify({ ...identity, raft }, undefined, 2)}\n`);
  }
  const statePath = join(dataDir, 'network/state.json');
  const state = await readJson<{ format?: unknown; tasks?: unknown; endpoints?: unknown } | null>(statePath);
  if (state?.format === 1 && state.tasks === undefined)
    await writeAtomically(statePath, JSON.stringify({ ...state, tasks: state.endpoints }));
}

/**
 * Reads the data keys as the first release kept them: in `dek.json`, sealed with the key in `kek`.
 */
async function dataKeysIn(raftDir: string, random: Random): Promise<readonly DataKey[]> {
  if (!existsSync(join(raftDir, 'log'))) return [newDataKey(1, random)]; // nothing was sealed yet
  const [kekPath, dekPath] = [join(raftDir, 'kek'), join(raftDir, 'dek.json')];
  try {
    const sealer = createSealer([{ id: 0, key: (await readFile(kekPath, 'utf8')).trim() }], random);
    const { keys } = JSON.parse(await readFile(dekPath, 'utf8')) as { keys: { id: number; sealed: string }[] };
    const open = (sealed: string) => Buffer.from(sealer.open(Buffer.from(sealed, 'base64'))).toString('base64');
    return keys.map(({ id, sealed }) => ({ id, key: open(sealed) }));
  } catch (cause) {
    throw new ClusterError(
      'failed_precondition',
      `${kekPath} and ${dekPath} do not give the key of this manager's log (${messageOf(cause)}): put them back from a copy. If other managers have a quorum, you can move ${raftDir} aside instead, and this manager joins them again`,
      { cause },
    );
  }
}

/**
 * Removes the first release's key files, because with autolock no data key may stay readable on
 * disk.
 */
export async function removeKeyFiles(raftDir: string): Promise<void> {
  for (const name of ['kek', 'dek.json']) await rm(join(raftDir, name), { force: true });
}
