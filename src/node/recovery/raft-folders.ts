/**
 * The folders of a data directory that hold a copy of the store: the manager's own, one that a
 * restore has prepared, and those that were set aside.
 */
import { existsSync, readdirSync } from 'node:fs';
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolderDurably, syncFolder } from '../../lib/atomic-file.ts';
import { IdentityStore } from '../../pki/identity-store.ts';
import type { StoredIdentity, UnlockKey } from '../../pki/stored-identity.ts';
import { removeTree } from '../../worker/system/files.ts';

/** Returns the folder with the manager's log and snapshots. */
export function raftPath(dataDir: string): string {
  return join(dataDir, 'raft');
}

export function hasLog(dataDir: string): boolean {
  const directory = join(raftPath(dataDir), 'log');
  return existsSync(directory) && readdirSync(directory).some((name) => name.endsWith('.wal'));
}

/**
 * Removes the manager's log and snapshots. The folder is renamed before it is deleted, so that a
 * crash or a power cut leaves no partial log.
 */
export async function removeRaftFiles(dataDir: string): Promise<void> {
  const gone = `${raftPath(dataDir)}.gone`;
  await removeTree(gone);
  await moveRaftFiles(dataDir, gone);
  await removeTree(gone);
}

async function moveRaftFiles(dataDir: string, target: string): Promise<void> {
  if (!existsSync(raftPath(dataDir))) return;
  await rename(raftPath(dataDir), target);
  await syncFolder(join(target, '..'));
  await syncFolder(dataDir);
}

/** Returns the folder for what this node had before `time`, in ms since the epoch. */
export function asidePath(dataDir: string, time: number): string {
  return join(dataDir, 'set-aside', new Date(time).toISOString().replaceAll(':', '-'));
}

/** Sets a copy of the identity aside, because only its keys open the store. */
export async function copyIdentityAside(dataDir: string, identity: StoredIdentity, time: number): Promise<void> {
  await makeFolderDurably(asidePath(dataDir, time), 0o700);
  await new IdentityStore(join(asidePath(dataDir, time), 'identity.json')).save(identity);
}

/** Sets the manager's store aside with its identity, and returns their folder. */
export async function setStoreAside(dataDir: string, identity: StoredIdentity, time: number): Promise<string> {
  await copyIdentityAside(dataDir, identity, time);
  await moveRaftFiles(dataDir, raftPath(asidePath(dataDir, time)));
  return asidePath(dataDir, time);
}

/** Seals the keys that were set aside in clear, which would otherwise get round autolock. */
export async function sealSetAside(dataDir: string, unlock: UnlockKey): Promise<void> {
  const parent = join(dataDir, 'set-aside');
  for (const name of existsSync(parent) ? readdirSync(parent) : []) {
    const store = new IdentityStore(join(parent, name, 'identity.json'));
    const identity = await store.load().catch(() => undefined); // a damaged file opens nothing
    if (identity !== undefined && identity.sealed === undefined) await store.save({ ...identity, unlock });
  }
}

/** Deletes all that was set aside. It has the root's key, which only a manager may keep. */
export function removeSetAside(dataDir: string): Promise<void> {
  return removeTree(join(dataDir, 'set-aside'));
}

/**
 * Returns an empty folder for the files of the group that a restore is about to begin. It deletes
 * what a refused or interrupted restore has left, which no stored key opens.
 */
export async function prepareRestore(dataDir: string, recoveredAt: number): Promise<string> {
  await dropPreparedRestore(dataDir);
  await makeFolderDurably(preparedPath(dataDir, recoveredAt), 0o700);
  return preparedPath(dataDir, recoveredAt);
}

/**
 * Puts the prepared files of this group in place of the manager's own, and sets those aside. The
 * identity names the group only once its files are whole, so its one write decides the restore,
 * and a start after a crash completes the rest.
 */
export async function completeRestore(dataDir: string, recoveredAt: number): Promise<void> {
  if (!existsSync(preparedPath(dataDir, recoveredAt))) return;
  await makeFolderDurably(asidePath(dataDir, recoveredAt), 0o700);
  await moveRaftFiles(dataDir, raftPath(asidePath(dataDir, recoveredAt)));
  await rename(preparedPath(dataDir, recoveredAt), raftPath(dataDir));
  await syncFolder(dataDir);
  await dropPreparedRestore(dataDir);
}

function dropPreparedRestore(dataDir: string): Promise<void> {
  return removeTree(join(dataDir, 'restoring'));
}

function preparedPath(dataDir: string, recoveredAt: number): string {
  return join(dataDir, 'restoring', String(recoveredAt));
}
