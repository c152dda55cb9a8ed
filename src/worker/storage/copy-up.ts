/** Fills an empty volume with what the image has at the mount's target. */
import { chown, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import { embed } from '../system/embedded.ts';
import type { FilePrograms } from './file-programs.ts';
import type { Owner } from './packed-files.ts';
import { resolveInRoot } from './rootfs.ts';

interface Copy {
  /** The root of the image's files. */
  readonly image: string;
  readonly target: string;
  readonly volume: string;
  /**
   * The volume outlives its task, so the files have to outlive a power cut. An anonymous volume is
   * filled at every start, which must not wait for the whole disk.
   */
  readonly lasts: boolean;
}

/** The folder in a volume that takes the image's files until they are whole. */
export const stagingName = '.tscluster-filling';

/** How long the copy may take. Images may have gigabytes to copy. */
const copyLimitMs = 10 * 60_000;

const script = embed('src/worker/storage/embedded/copy-up.sh');

/**
 * Copies the image's files at `target` into the volume. Keeps owners and modes. The volume stays
 * empty if the image has no directory at `target`.
 */
export async function copyUp(programs: FilePrograms, { image, target, volume, lasts }: Copy): Promise<void> {
  const source = await resolveInRoot(image, target);
  const stats = source === undefined ? undefined : await stat(source);
  if (source === undefined || stats?.isDirectory() !== true) return;
  const owner = [`${stats.uid}:${stats.gid}`, (stats.mode & 0o7777).toString(8)];
  const args = [source, volume, ...owner, lasts ? join(volume, stagingName) : ''];
  try {
    await programs.run('unshare', ['--mount', 'sh', '-c', script, 'sh', ...args], copyLimitMs);
  } catch (error) {
    const advice = /not permitted|Read-only/.test(messageOf(error)) ? ' (the option nocopy leaves this out)' : '';
    const kind = isKind(error, 'deadline') ? 'unavailable' : 'failed_precondition';
    throw new ClusterError(kind, `failed to populate volume: ${messageOf(error)}${advice}`, { cause: error });
  }
}

/**
 * Fills an empty folder, and gives it to `writer` if it belongs to root afterwards. A folder that
 * an earlier writer has stays that writer's, so that it does not matter whether a service of root
 * starts before or after that writer.
 */
export async function fillForWriter(
  folder: string,
  writer: Owner,
  fill: (folder: string) => Promise<void>,
): Promise<void> {
  const before = await stat(folder);
  await fill(folder);
  const after = await stat(folder);
  const owner = before.uid === 0 ? writer : before;
  if (after.uid === 0 && owner.uid !== 0) await chown(folder, owner.uid, after.gid || owner.gid);
}
