/** Replicas that name one local volume get a separate folder on each node. Pure. */

import { joinWithAnd } from '../../lib/listed.ts';
import { replicasOf } from '../../model/defaults.ts';
import type { Service } from '../../model/objects.ts';
import { scaleToMax } from '../../model/schedules/autoscale.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import { constraintsMatch } from '../../model/values/constraint.ts';
import type { ClusterView } from '../../model/view.ts';
import { deniesOneNode, readOneNode } from '../../model/volumes/accepted-split.ts';
import { isDisposablePath } from '../../model/volumes/disposable.ts';
import { atLastSize, type Keeper } from '../../model/volumes/kept.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { isPerSlot, listMounts } from '../../tasks/mounts.ts';
import { neighboursOf } from '../../tasks/neighbours.ts';
import { isGlobal } from '../../tasks/slot.ts';
import { maxPerNode } from '../../tasks/up-to-date.ts';
import { resolveBackupMode } from '../backups/backups.ts';
import { listCopies } from '../claims.ts';
import { isOnOneHost } from '../consumers.ts';
import { isOneNode, listLastingVolumes } from '../ownership.ts';
import { describeAnswers } from './label-advice.ts';
import type { ServiceWrite } from './service-write.ts';

export type VolumeUser = Keeper & Pick<Service, 'id'>;

/** A local volume, with all services that mount it. */
interface UsedVolume {
  readonly name: string;
  readonly users: readonly VolumeUser[];
}

/** A volume of which the replicas of a service would miss files. */
interface Split extends UsedVolume {
  readonly replicated: VolumeUser;
}

/**
 * Refuses a write that splits a volume, if no spec says whether one folder is meant. Neither answer
 * is a safe default: uploads need one folder, and the members of etcd each their own.
 */
export function findSplitRefusal({ view, id, spec, before }: ServiceWrite): string | undefined {
  const lastSize = before && replicasOf(atLastSize(before));
  const written: VolumeUser = { id, spec, lastSize, keptVolumes: before?.keptVolumes };
  const names = new Set([written, before ?? []].flat().flatMap((one) => listLastingVolumes(view, imaginedTask(one))));
  const splits = [...names].flatMap((name) => {
    const others = [...view.servicesUsingVolume(name)].filter((one) => one.id !== id && !isOneOff(one.spec.Labels));
    const listWith = (own: VolumeUser | undefined): readonly Split[] =>
      listSplits(view, { name, users: [...others, ...(own && listMountsOf(own, name).length > 0 ? [own] : [])] });
    const found = listWith(written).filter((split) => !acceptsSplit(view, split) && !isDeclaredDisposable(view, split));
    const known = found.length === 0 ? [] : listWith(before).map(({ replicated }) => replicated.id);
    return found.filter(({ replicated }) => !known.includes(replicated.id));
  });
  return splits.length === 0 ? undefined : describeRefusal(splits, written, before === undefined);
}

/**
 * Lists the volume's users whose replicas can be on several nodes, while some service writes data
 * to it. A replica that only reads would find an empty folder.
 */
function listSplits(view: ClusterView, volume: UsedVolume): readonly Split[] {
  const { name, users } = volume;
  if (!users.some(hasSeveralReplicas) || !users.some((user) => writesData(user, name))) return [];
  // The view may have another spec of a user, so only `users` say who asks for one node.
  const definitions = { get: view.get.bind(view), servicesUsingVolume: () => [] };
  if (users.some((user) => isOneNode(definitions, imaginedTask(user), name))) return [];
  return users.filter((user) => mayBeApart(view, user, volume)).map((replicated) => ({ ...volume, replicated }));
}

/** Whether the service has replicas that mount the volume as data, and may run where it is not. */
function mayBeApart(view: ClusterView, subject: VolumeUser, { name, users }: UsedVolume): boolean {
  const { id, spec } = subject;
  // A kept volume belongs to one slot, so it is left out.
  const named = { id, spec };
  if (!hasSeveralReplicas(subject) || listDataMounts(named, name).length === 0) return false;
  if (isPerSlot(imaginedTask(named), name)) return false;
  const followed = neighboursOf(spec.TaskTemplate, spec.Labels).flatMap(({ names, isBeside }) =>
    isBeside ? names : [],
  );
  return !users.some((user) => followed.includes(user.spec.Name.toLowerCase())) && !isTiedToFiles(view, spec, name);
}

/** Whether the constraints allow only one node, and no other node has the volume's files. */
export function isTiedToFiles(view: ClusterView, spec: ServiceSpec, volume: string): boolean {
  const { Constraints } = spec.TaskTemplate.Placement ?? {};
  return (
    isOnOneHost(view, spec) &&
    listCopies(view, volume).every(({ node, claim }) => claim === undefined || constraintsMatch(Constraints, node))
  );
}

/**
 * Whether the service writes data to the volume. A global service does not count, since it is meant
 * to have a folder on each node.
 */
export function writesData(subject: VolumeUser, volume: string): boolean {
  return !isGlobal(subject) && listDataMounts(subject, volume).some(({ ReadOnly }) => ReadOnly !== true);
}

/** Whether the volume or one of its users says that each node is meant to have its own folder. */
export function acceptsSplit(view: ClusterView, { name, users }: UsedVolume): boolean {
  const accepts = (user: VolumeUser): boolean =>
    (maxPerNode(user.spec.TaskTemplate) === 1 && hasSeveralReplicas(user)) ||
    listMountsOf(user, name).some((mount) => readOneNode(mount, user.spec.Labels) === false);
  return deniesOneNode(view.get('volume', name)?.spec.Labels) || users.some(accepts);
}

/** Whether the volume needs no backup, or all who write to it have `x-sticky: false`. */
export function isDeclaredDisposable(view: ClusterView, { name, users }: UsedVolume): boolean {
  const labels = users.flatMap((user) => listMountsOf(user, name)).map(({ VolumeOptions }) => VolumeOptions?.Labels);
  if (resolveBackupMode(view, name, labels) === 'false') return true;
  return !users.some((user) => writesData(user, name) && ownLabels.sticky.read(user.spec.Labels));
}

/** A service that is scaled to 0 counts with its last size, so that it can return to that. */
function hasSeveralReplicas(subject: VolumeUser): boolean {
  return subject.spec.Mode.Replicated !== undefined && replicasOf(scaleToMax(atLastSize(subject))) > 1;
}

function listMountsOf(subject: VolumeUser, volume: string): readonly Mount[] {
  return listMounts(imaginedTask(subject), volume);
}

function listDataMounts(subject: VolumeUser, volume: string): readonly Mount[] {
  return listMountsOf(subject, volume).filter(({ Target }) => !isDisposablePath(Target));
}

function describeRefusal(splits: readonly Split[], written: VolumeUser, isNew: boolean): string {
  // The label goes on the service that is being written, since a deploy may not get to the others.
  const chooseAnswerer = ({ name, replicated }: Split): VolumeUser =>
    listDataMounts({ id: written.id, spec: written.spec }, name).length > 0 ? written : replicated;
  return [...Map.groupBy(splits, chooseAnswerer)]
    .flatMap(([{ id, spec }, all]) => {
      const services = joinWithAnd([...new Set(all.map(({ replicated }) => replicated.spec.Name))]);
      const volumes = [...new Set(all.map(({ name }) => `"${name}"`))];
      const mayUnite = !all.some(({ users }) => users.some(isGlobal));
      const answers = {
        ...(mayUnite && { true: 'all tasks run on one node, and share one folder' }),
        false: 'each node has its own folder, as for a cache',
      };
      const question = { spec, isNew: isNew && id === written.id, label: ownLabels.oneNode.name, answers };
      return [
        `the replicas of ${services} would have a separate folder of ${volumes.length > 1 ? 'volumes' : 'volume'} ${joinWithAnd(volumes)} on each node, so they would miss files that are written on another node.`,
        ...describeAnswers(question),
        ...(all.every(({ users }) => users.length === 1 && users[0] === written) ? describeSlots(all, isNew) : []),
      ];
    })
    .join('\n');
}

/** Words the way for a cluster of servers such as Consul, for which both answers are wrong. */
function describeSlots(splits: readonly Split[], isNew: boolean): readonly string[] {
  const isOfStack = splits.some(({ replicated }) => replicated.spec.Labels[stackLabel] !== undefined);
  const lines = splits.flatMap(({ name, replicated }) =>
    isOfStack
      ? `name: "${name}-{{.Task.Slot}}"`
      : listMountsOf(replicated, name).map(
          ({ Target }) => `--mount${isNew ? '' : '-add'} 'source=${name}-{{.Task.Slot}},target=${Target}'`,
        ),
  );
  const where = isOfStack ? ', by its name under the top-level volumes' : '';
  return [
    `If the replicas are servers that each need their own files, give each a new volume instead${where}:`,
    ...lines.map((line) => `    ${line}`),
  ];
}
