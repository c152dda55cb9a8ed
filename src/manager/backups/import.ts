/** The steps by which any restore gets the files of a backup onto a node. */

import { channels } from '../../lib/byte-stream.ts';
import type { Labels } from '../../model/spec.ts';
import type { VolumeLock } from '../../model/volumes/volume-lock.ts';
import { findReported } from '../../volumes/moves.ts';
import { listLocks } from '../../volumes/operations.ts';
import { abandonLocks } from '../writes/volume-locks.ts';
import type { SavedVolume } from './catalogue.ts';
import { type BackupContext, waitUntil } from './context.ts';
import { makeStreamError, withNodeStream } from './node-stream.ts';

const listedLimitMs = 30_000;
/**
 * How long a failed restore waits for its abandoned lock to end. After this time the command
 * returns, although the lock still waits for the node.
 */
const releaseLimitMs = 10_000;

interface Delivery {
  readonly nodeId: string;
  readonly labels: Labels;
  /** Whether the node may set present files aside. Otherwise it refuses the archive. */
  readonly replaces: boolean;
  /** Called once the node may take the files. */
  readonly onSent: () => void;
}

/**
 * Streams the archive to the node, and returns the name of the old copy if it has made one. The
 * node accepts the files only after an empty chunk, which is sent once restic has succeeded.
 */
export function sendBackup(
  context: BackupContext,
  { volume: name, snapshot, bytes: totalBytes }: SavedVolume,
  { nodeId, labels, replaces, onSent }: Delivery,
): Promise<string | undefined> {
  const { repository, progress } = context;
  progress.begin(`restoring ${name}`, totalBytes);
  return withNodeStream(context, nodeId, async (stream) => {
    stream.send({ kind: 'importVolume', name, labels, replaces });
    const answer = stream.messages().next();
    const feed = async (): Promise<void> => {
      for await (const bytes of progress.count(repository.read(snapshot, stream.ended)))
        if (bytes.length > 0) await stream.write(channels.input, bytes);
      stream.ended.throwIfAborted();
      onSent();
      await stream.write(channels.input, new Uint8Array());
    };
    feed().catch((error: unknown) => stream.close(error));
    const end = await answer;
    if (end.done === true || end.value.kind !== 'exit') throw makeStreamError();
    return end.value.oldCopy;
  });
}

/** Waits a while for the node to report a copy of the volume. */
export function waitUntilListed(context: BackupContext, nodeId: string, volume: string): Promise<boolean> {
  const { view } = context.store;
  return waitUntil(context, listedLimitMs, () => findReported(view.get('node', nodeId), volume) !== undefined);
}

/**
 * Abandons the lock, and waits a little for its end. If that write fails, the `BackupLoop` of this
 * leader or of the next abandons the lock.
 */
export async function abandonLock(context: BackupContext, lockId: string): Promise<void> {
  const { store } = context;
  const isOurs = ({ id }: VolumeLock): boolean => id === lockId;
  await store
    .transact((tx) => abandonLocks(tx, isOurs))
    .then(() => waitUntil(context, releaseLimitMs, () => !listLocks(store.view).some(isOurs)))
    .catch(() => {});
}
