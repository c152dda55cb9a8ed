/** Reads a run back. restic compares each piece with its hash. */

import { ClusterError, messageOf } from '../../lib/errors.ts';
import { readTar } from '../../lib/tar.ts';
import { humanSize, plural } from '../../lib/text.ts';
import { openBackup } from '../../pki/backup.ts';
import { formatAge } from '../../volumes/backups/backups.ts';
import { describeFailed, type Part, type Run } from './catalogue.ts';
import type { BackupContext } from './context.ts';
import { readState } from './state-archive.ts';

export async function check(context: BackupContext, run: Run | undefined): Promise<void> {
  const { repository, clock, progress, signal } = context;
  if (run === undefined)
    throw new ClusterError('not_found', 'the repository has no backup of this cluster: use "tscluster backups run"');
  progress.lines.push(`checking backup ${run.id} from ${formatAge(run.at, clock.now())}`);
  const attempt = (what: string, read: () => Promise<string>) =>
    read().then(
      (result) => progress.lines.push(`read ${what}${result}`),
      (error: unknown) => {
        signal.throwIfAborted();
        progress.failures.push(`cannot read ${what}: ${messageOf(error)}`);
      },
    );
  const readPart = (what: string, { snapshot, bytes }: Part) =>
    attempt(what, async () => {
      progress.begin(`reading ${what}`, bytes);
      await readToEnd(progress.count(repository.read(snapshot, signal)));
      if (progress.bytes !== bytes)
        throw new ClusterError('invalid', `it has ${progress.bytes} bytes instead of ${bytes}`);
      return `: ${humanSize(bytes)}`;
    });
  for (const saved of run.volumes) await readPart(saved.volume, saved);
  if (run.images !== undefined) await readPart('the pushed images', run.images);
  await attempt('the state of the cluster', async () => {
    progress.begin('reading the state of the cluster');
    const { file, secret } = await readState(repository, run, signal);
    openBackup(file, secret);
    return '';
  });
  const lost = run.removed - countErased(context, run);
  if (lost > 0) progress.failures.push(`the repository has lost ${plural(lost, 'snapshot')} of this backup`);
  if (run.failed > 0) progress.failures.push(`its run ${describeFailed(run.failed)}`);
  if (progress.failures.length === 0) progress.lines.push(`backup ${run.id} is whole`);
}

/** Counts the snapshots that the run lacks because a user has erased them. */
function countErased({ store }: BackupContext, { id, volumes }: Run): number {
  const { runId, parts = [] } = store.view.cluster()?.backups?.erased ?? {};
  return runId === id ? parts.filter((part) => !volumes.some((saved) => saved.part === part)).length : 0;
}

/**
 * Reads a tar archive entry by entry, which fails if the archive is incomplete. An archive that was
 * cut on its way to restic has the right hashes and length, and may even end with zeros that belong
 * to a file.
 */
async function readToEnd(archive: AsyncGenerator<Uint8Array>): Promise<void> {
  try {
    for await (const _ of readTar(archive, { isBackup: true, needsEnd: true }));
  } finally {
    await archive.return(undefined);
  }
}
