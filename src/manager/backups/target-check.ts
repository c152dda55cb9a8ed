/** Asks a node whether a restore could work there, before a task is stopped for it. */

import { isKind, refused } from '../../lib/errors.ts';
import { readTar } from '../../lib/tar.ts';
import { humanSize } from '../../lib/text.ts';
import type { Node } from '../../model/objects.ts';
import { hostnameOf } from '../../tasks/name.ts';
import type { SavedVolume } from './catalogue.ts';
import type { BackupContext } from './context.ts';

/**
 * Refuses a restore that is sure to fail on this node. A node that does not answer, or whose
 * release cannot check, passes. Errors: `failed_precondition`; those of the repository.
 */
export async function refuseUnfitTarget(context: BackupContext, saved: SavedVolume, node: Node): Promise<void> {
  const { refusal, room } = (await context.ask(node.id, { kind: 'checkImport', name: saved.volume }))?.target ?? {};
  const unfit = `node ${hostnameOf(node)} cannot take it`;
  if (refusal !== undefined) throw refused(`${unfit}: ${refusal}`);
  if (room === undefined) return;
  const { path, freeBytes, reserveBytes, compresses } = room;
  const usableBytes = freeBytes - reserveBytes;
  if (usableBytes >= 0 && (compresses === true || !(await hasFilesOver(context, saved, usableBytes)))) return;
  throw refused(
    `${unfit}: its disk is too full. The backup has ${humanSize(saved.bytes)}, and ${path} has ${humanSize(freeBytes)} free, of which ${humanSize(reserveBytes)} must stay free. Present files stay too, as an old copy. Free space there ("tscluster volume ls" shows earlier old copies, and "tscluster image ls" the images that nobody needs, for "image rm" and "image prune"), or choose another node with --node`,
  );
}

/**
 * Whether the backup's files have more than `bytesMax` bytes. An archive has 1.5 kB of headers for
 * each file, so it can be far larger than its files. An archive that seems too large is therefore
 * read until the answer is certain.
 */
async function hasFilesOver(
  { repository, progress, signal }: BackupContext,
  saved: SavedVolume,
  bytesMax: number,
): Promise<boolean> {
  if (saved.bytes <= bytesMax) return false;
  progress.begin(`measuring the files of ${saved.volume}`, saved.bytes);
  const archive = progress.count(repository.read(saved.snapshot, signal));
  let fileBytes = 0;
  try {
    for await (const { entry, offset } of readTar(archive, { isBackup: true })) {
      if (fileBytes + saved.bytes - offset <= bytesMax) return false;
      fileBytes += entry.size;
      if (fileBytes > bytesMax) return true;
    }
  } catch (error) {
    // An archive that this reader cannot parse passes, because the node's tar decides what is
    // valid.
    if (!isKind(error, 'invalid')) throw error;
  } finally {
    await archive.return(undefined);
  }
  return false;
}
