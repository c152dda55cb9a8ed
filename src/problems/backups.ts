/** Problems of scheduled backups, and the data that they do not cover. Pure. */

import { listed } from '../lib/listed.ts';
import { plural } from '../lib/text.ts';
import { nextBackupAt } from '../model/backup-schedule.ts';
import { isOneOff } from '../model/one-off.ts';
import { backupSecretOf } from '../model/restic-env.ts';
import type { Mount } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { ageText, groupsToSave, modeIn } from '../tasks/backups.ts';
import { imaginedUser, sharersOf, type VolumeUser } from '../tasks/volume-users.ts';
import { definitionOf, isDefined, isRemote, volumesOf } from '../tasks/volumes.ts';
import type { ClusterFacts, Found, ServiceFacts } from './facts.ts';

/** A run may take this long after its time. */
const overdueMs = 3 * 3_600_000;
const runAgain = [{ run: 'tscluster backups run' }];

export function* backupProblems({ view, now }: ClusterFacts): Iterable<Found> {
  const cluster = view.cluster();
  if (cluster === undefined) return;
  if (cluster.rehearsalOf !== undefined) return yield* rehearsalProblems(view);
  if (backupSecretOf(view) === '') return yield* noBackups(view);
  const { isHeld, running, last } = cluster.backups ?? {};
  if (isHeld) {
    const text =
      'this cluster was restored, so it neither saves nor prunes backups: resume them once the cluster that made them is gone for good';
    return yield { code: 'backups-held', check: 'backups', text, remedy: [{ run: 'tscluster backups resume' }] };
  }
  if (last !== undefined && last.failures.length > 0) {
    const [first, ...others] = last.failures;
    const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
    const text = `the backup from ${ageText(last.at, now)} has failed: ${first}${more}`;
    yield { code: 'backup-failed', check: 'backups', text, remedy: runAgain };
  }
  const due = nextBackupAt(cluster, now);
  if (now - due > overdueMs) {
    const text = `the backup that was due ${ageText(due, now)} has not ${running ? 'ended' : 'begun'}`;
    yield { code: 'backup-overdue', check: 'backups', text, remedy: running ? [] : runAgain };
  }
  // A repository that allows no deletion is a good one, so this calls nobody.
  if (last?.pruneError !== undefined) {
    const text = `old backups were not removed: ${last.pruneError}`;
    yield { code: 'backups-not-pruned', level: 'advice', check: 'backups', text };
  }
}

export function* rehearsalProblems(view: ClusterView): Iterable<Found> {
  const realId = view.cluster()?.rehearsalOf;
  if (realId === undefined) return;
  const text = `this is a rehearsal of cluster ${realId}: a service that you start has the real passwords, and can reach whatever they open`;
  yield { code: 'rehearsal', level: 'advice', check: 'backups', text };
}

function* noBackups(view: ClusterView): Iterable<Found> {
  const names = [...view.list('node')].flatMap((node) => (node.claims ? groupsToSave(view, node).flat() : []));
  if (names.length === 0) return;
  const text = `no backups are set up, so ${plural(names.length, 'volume')} would be lost with a host: ${listed(names.sort())}`;
  const remedy = [{ run: 'tscluster update --backup-to SECRET' }];
  yield { code: 'no-backups', level: 'advice', check: 'backups', text, remedy };
}

/** Sockets, devices and the like hold no data. */
const systemPath = /^\/((var\/)?run|dev|proc|sys|tmp)(\/|$)|\.sock$/;

/** Only a named volume can say that it needs no backup, so the other mounts get advice. */
export function* uncoveredProblems({ view, service }: ServiceFacts): Iterable<Found> {
  const { Name, Labels, TaskTemplate } = service.spec;
  const written = (TaskTemplate.ContainerSpec.Mounts ?? []).filter(({ ReadOnly }) => ReadOnly !== true);
  if (written.length === 0 || backupSecretOf(view) === '' || isOneOff(Labels)) return;
  const user = imaginedUser(view, service);
  const named = written.flatMap((mount) => {
    const why = mount.Type === 'volume' && mount.Source ? whyUncovered(view, user, mount) : undefined;
    return why === undefined ? [] : `"${mount.Source}" (${why})`;
  });
  if (named.length > 0) {
    const text = `no backup covers what ${Name} writes to the volume ${listed(named)}: if that is meant, give the volume x-backup: false, or the label tscluster.backup=false`;
    yield { code: 'not-backed-up', check: 'backups', text };
  }
  const others = written.flatMap(({ Type, Source = '', Target }) => {
    if (Type === 'bind') return systemPath.test(Source) ? [] : `the host's ${Source}`;
    return Type === 'volume' && Source === '' ? `the anonymous volume at ${Target}` : [];
  });
  if (others.length > 0) {
    const text = `no backup covers what ${Name} writes to ${listed(others)}: keep data in a named volume`;
    yield { code: 'mount-not-backed-up', level: 'advice', check: 'backups', text };
  }
}

/** Undefined: runs save it, or it says that they should not. */
function whyUncovered(view: ClusterView, user: VolumeUser, mount: Mount): string | undefined {
  const name = volumesOf(user.task, undefined).find((volume) => volume.mount === mount)?.name ?? mount.Source ?? '';
  if (user.own.includes(name)) return undefined;
  const mounts = [user, ...sharersOf(view, user, name)].flatMap(({ task }) => task.spec.ContainerSpec.Mounts ?? []);
  const labels = mounts.filter(({ Source }) => Source === mount.Source).map((one) => one.VolumeOptions?.Labels);
  if (modeIn(view, name, labels) === 'false') return undefined;
  return isDefined(mount) || isRemote(definitionOf(view, name))
    ? 'it is not a local volume'
    : 'no task owns it, so each node has other files';
}
