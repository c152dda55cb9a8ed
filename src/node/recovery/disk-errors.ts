/**
 * Explains the errors of a damaged or full disk. Each message names the file, and the remedy that
 * loses no further data.
 */
import { LogCorrupt, NewerFormat, SealBroken } from 'raft-ts/wal';
import { ClusterError, causesOf } from '../../lib/errors.ts';
import { shellArgument } from '../../lib/text.ts';
import type { DaemonOptions } from '../daemon-options.ts';
import { freeToSpare, spareFolder } from './spare-room.ts';

const runbook = 'See "The daemon does not start" in the runbook';

type Places = Pick<DaemonOptions, 'dataDir' | 'containerd' | 'containerdNamespace'>;

/**
 * Lists the steps that free a full disk. Their order matters: otherwise systemd would restart the
 * daemon, the daemon would restart the service that fills the disk, and that service would take the
 * spare room.
 */
function listSteps({ dataDir, containerd, containerdNamespace }: Places): string {
  return String.raw`1. See what fills it. The loop shows the files inside each container, with its service:
  systemctl stop tscluster
  du -xh -d 3 -t 10M ${shellArgument(`${dataDir}/`)}
  export CONTAINERD_ADDRESS=${shellArgument(containerd)} CONTAINERD_NAMESPACE=${containerdNamespace}
  for id in $(ctr containers ls -q); do echo $(ctr snapshots mounts / $id | grep -oP 'upperdir=\K[^,]+' | xargs -r du -sh) $(ctr containers info $id | grep -oP 'service-name": "\K[^"]+'); done
2. If a service keeps writing, end its processes. Put its name for SERVICE. Its files stay:
  for id in $(ctr containers ls -q 'labels."tscluster.service-name"=="SERVICE"'); do ctr tasks kill -a -s KILL $id 2>/dev/null || true; done
3. Give the daemon the room that it has set aside:
  find ${shellArgument(spareFolder(dataDir))} -type f -delete
  systemctl start tscluster
4. On a manager, keep that service from starting again, and remove unused images:
  tscluster service stop SERVICE
  tscluster image prune --force
5. Enlarge the disk, or move away what the service wrote or old files in ${dataDir}/backups. Delete nothing else in ${dataDir}. Containers start again once ${freeToSpare.bytes / 1e6} MB are free. Then:
  tscluster service start SERVICE`;
}

/**
 * Adds the remedy to the error of a full, read-only or failing disk. Any other error is returned as
 * it is.
 */
export function explainDisk<E>(error: E, places: Places): E | ClusterError {
  const { dataDir } = places;
  const failed = causesOf(error).find(({ code = '' }) => ['ENOSPC', 'EDQUOT', 'EROFS', 'EIO'].includes(code));
  if (failed === undefined) return error;
  const { code, path = dataDir } = failed;
  const what =
    code === 'ENOSPC' || code === 'EDQUOT'
      ? `the disk of ${path} is full (${code}): free some space with these steps, as root. Other services keep running.\n${listSteps(places)}\nThe disk is full: follow the five steps above`
      : `the disk of ${path} ${code === 'EROFS' ? 'is read-only' : 'fails'} (${code}): see "dmesg", repair or replace the disk with all of ${dataDir} kept, and start the daemon again`;
  return new ClusterError('failed_precondition', `${what}. ${runbook}`, { cause: error });
}

export interface RaftFiles {
  readonly directory: string;
  /** Whether the cluster has other managers. */
  readonly hasOthers: boolean;
}

/**
 * Adds the remedy to an error about a manager's damaged log or snapshots. Any other error is
 * returned as it is.
 */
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
    : `This is the only manager: move ${directory} aside, start the daemon, and run "tscluster restore" with the newest backup`;
  const message = `this manager's copy of the cluster's state in ${directory} cannot be used: ${damage}. ${step}. Keep the rest of the data directory: it contains volumes and backups. ${runbook}`;
  return new ClusterError('failed_precondition', message, { cause: error });
}
