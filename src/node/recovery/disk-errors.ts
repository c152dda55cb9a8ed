/** Errors of a damaged or full disk, with the file and the step that loses nothing more. */
import { LogCorrupt, NewerFormat, SealBroken } from 'raft-ts/wal';
import { ClusterError } from '../../lib/errors.ts';

const runbook = 'See "The daemon does not start" in the runbook';

/** `error` and what caused it, outermost first. */
function causesOf(error: unknown): readonly NodeJS.ErrnoException[] {
  return error instanceof Error ? [error, ...causesOf(error.cause)] : [];
}

/** Any other error is returned as it is. */
export function explainDisk<E>(error: E, dataDir: string): E | ClusterError {
  const failed = causesOf(error).find(({ code = '' }) => ['ENOSPC', 'EDQUOT', 'EROFS', 'EIO'].includes(code));
  if (failed === undefined) return error;
  const { code, path = dataDir } = failed;
  const what =
    code === 'ENOSPC' || code === 'EDQUOT'
      ? `the disk of ${path} is full (${code}): free some space, and start the daemon again. Old files in ${dataDir}/backups can move to another disk; delete nothing else in ${dataDir}`
      : `the disk of ${path} ${code === 'EROFS' ? 'is read-only' : 'fails'} (${code}): see "dmesg", repair or replace the disk with all of ${dataDir} kept, and start the daemon again`;
  return new ClusterError('failed_precondition', `${what}. ${runbook}`, { cause: error });
}

export interface RaftFiles {
  readonly directory: string;
  /** Whether the cluster has other managers. */
  readonly hasOthers: boolean;
}

/** For errors of a manager's log and snapshots. Any other error is returned as it is. */
export function explainDamage<E>(error: E, { directory, hasOthers }: RaftFiles): E | ClusterError {
  const [damage] = causesOf(error).flatMap((cause) => {
    if (cause instanceof NewerFormat) return [];
    if (cause instanceof LogCorrupt) return cause.damage ?? cause.message;
    if (cause instanceof SealBroken) return cause.message;
    return cause.code === 'ENOENT' && cause.path?.startsWith(directory) === true ? `${cause.path} is missing` : [];
  });
  if (damage === undefined) return error;
  const step = hasOthers
    ? `If a majority of the managers runs without this one, move ${directory} aside and start the daemon: it gets a new copy from them`
    : `This is the only manager: move ${directory} and identity.json beside it aside, start the daemon, and run "tscluster restore" with the newest backup`;
  const message = `this manager's copy of the cluster's state in ${directory} cannot be used: ${damage}. ${step}. Keep the rest of the data directory: it contains volumes and backups. ${runbook}`;
  return new ClusterError('failed_precondition', message, { cause: error });
}
