/** Reads a member's files without changing them, also if a later release has written them. */
import { type Entry, EntryKind } from 'raft-ts';
import { type FileSystem, NewerFormat, nodeFileSystem } from 'raft-ts/wal';
import { causesOf } from '../../lib/errors.ts';
import type { ClusterView } from '../../model/view.ts';
import { applyEntry } from '../store/apply.ts';
import { decodeEntry, entryBytesMax, Interner, TooNewError } from '../store/codec.ts';
import { deserialise } from '../store/snapshot.ts';
import { State } from '../store/state.ts';
import { openRaftStorage, type RaftStorageOptions } from './storage.ts';

export type MemberFiles = Omit<RaftStorageOptions, 'fileSystem'>;

/**
 * Names what a later release has stored, if that is the cause of this error. Returns undefined for
 * any other error.
 */
export function nameUnknown(error: unknown): string | undefined {
  for (const cause of causesOf(error)) {
    if (cause instanceof TooNewError) return cause.unknown;
    if (cause instanceof NewerFormat) return 'the format of its files';
  }
  return undefined;
}

/**
 * Names the first thing in the files that only a later release reads. Returns undefined if there is
 * none, and also for damaged files, which the member reports when it opens them.
 */
export async function findUnknown(files: MemberFiles): Promise<string | undefined> {
  try {
    const { snapshot, entries } = await readFiles(files);
    const interner = new Interner();
    for (const { data } of entries) decodeEntry(data, interner);
    // A snapshot begins with the cluster object, which names every later table and kind.
    if (snapshot !== undefined) await deserialise(takeBytes(snapshot, entryBytesMax), interner);
    return undefined;
  } catch (error) {
    return nameUnknown(error);
  }
}

/**
 * Reads the state after the whole log, without the tables that this release does not know. The
 * objects may have a meaning that this release does not see, so no manager may act on them. Errors:
 * for damaged files, and for a later format.
 */
export async function readKnownState(files: MemberFiles): Promise<ClusterView> {
  const { snapshot, entries } = await readFiles(files);
  const [interner, reading] = [new Interner(), { skipsUnknown: true }];
  const state = snapshot === undefined ? new State() : (await deserialise(snapshot, interner, reading)).state;
  for (const { index, data } of entries) applyEntry(state, index, decodeEntry(data, interner, reading));
  return state;
}

async function readFiles(
  files: MemberFiles,
): Promise<{ readonly snapshot: AsyncIterable<Uint8Array> | undefined; readonly entries: readonly Entry[] }> {
  const { log, snapshots } = openRaftStorage({ ...files, fileSystem: readOnlyFiles });
  const { snapshot, entries } = await log.open();
  await log.close();
  return {
    snapshot: snapshot && (await snapshots.open(snapshot.id)).chunks,
    entries: entries.filter(({ kind, data }) => kind === EntryKind.Normal && data.length > 0),
  };
}

async function* takeBytes(chunks: AsyncIterable<Uint8Array>, count: number): AsyncGenerator<Uint8Array> {
  let taken = 0;
  for await (const chunk of chunks) {
    yield chunk;
    taken += chunk.length;
    if (taken >= count) return;
  }
}

async function doNothing(): Promise<void> {}

/** Drops every write. Opening a log would otherwise repair its end, and remove temporary files. */
const readOnlyFiles: FileSystem = {
  list: (path) => nodeFileSystem.list(path),
  async open(path) {
    const file = await nodeFileSystem.open(path, 'read');
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      close: () => file.close(),
      write: doNothing,
      sync: doNothing,
      truncate: doNothing,
    };
  },
  makeDirectory: doNothing,
  rename: doNothing,
  remove: doNothing,
  syncDirectory: doNothing,
  lock: async () => doNothing,
};
