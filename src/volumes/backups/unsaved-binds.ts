/**
 * The databases whose files lie in a bind mount, or in a volume with `o: bind`. No backup holds
 * those, so none is complete until the files are moved, or their owner says that they need no
 * backup. Pure.
 */

import { defined } from '../../lib/defined.ts';
import { listed } from '../../lib/listed.ts';
import { shellArgument } from '../../lib/text.ts';
import type { Node, Service } from '../../model/objects.ts';
import { partsMax } from '../../model/problem.ts';
import { type Advice, makeWay, offerCommand } from '../../model/problem-text.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import type { Labels } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { isSamePath } from '../../model/volumes/anonymous-mounts.ts';
import { dataFolderOf } from '../../model/volumes/data-folders.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { hostnameOf, nodeReference } from '../../tasks/name.ts';
import { findBindHome, listDataBinds, readHostPath } from '../binds.ts';
import { suggestVolumeName } from '../checks/copy-advice.ts';
import { fillInDefinitions } from '../definitions.ts';
import { resolveBackupMode } from './backups.ts';

export interface UnsavedBind {
  readonly service: Service;
  /** The database's title, such as `PostgreSQL`. */
  readonly database: string;
  /** The host's path. */
  readonly source: string;
  /** The volume that binds that path. Absent: the mount is a bind itself. */
  readonly volume?: string;
  readonly target: string;
}

/** Whether the service's labels say that its mount at `target` needs no backup. */
export function needsNoBackup(labels: Labels, target: string): boolean {
  return ownLabels.noBackup.read(labels).some((path) => isSamePath(path, target));
}

/** Finds the bind that has the files of the service's database, unless it needs no backup. */
export function findUnsavedBind(view: ClusterView, service: Service): UnsavedBind | undefined {
  const { Labels, TaskTemplate: own } = service.spec;
  if (isOneOff(Labels) || !own.ContainerSpec.Mounts?.length) return undefined;
  // A task also has the kept volumes, and one of those may hold the files below the bind.
  const TaskTemplate = fillInDefinitions(view, imaginedTask(service));
  const folder = dataFolderOf({ Labels, TaskTemplate });
  if (folder === undefined || needsNoBackup(Labels, folder.target)) return undefined;
  const mount = TaskTemplate.ContainerSpec.Mounts?.find(({ Target }) => Target === folder.target);
  const source = mount && readHostPath(mount);
  // MySQL's clients mount its socket, which lies in the data folder.
  if (source === undefined || folder.target.endsWith('.sock')) return undefined;
  const volume = mount?.Type === 'volume' ? mount.Source : undefined;
  if (volume && resolveBackupMode(view, volume, [mount?.VolumeOptions?.Labels]) === 'false') return undefined;
  return { service, database: folder.database.title, source, target: folder.target, ...defined({ volume }) };
}

export function listUnsavedBinds(view: ClusterView): readonly UnsavedBind[] {
  return [...view.list('service')].flatMap((service) => findUnsavedBind(view, service) ?? []);
}

/** Says why a run has not saved the bind. */
export function describeUnsavedBind({ service, database, source }: UnsavedBind): string {
  return `cannot save the ${database} files of ${service.spec.Name}: they are in the host's ${source}, and backups hold no bind mounts`;
}

/** Gives both ways to a complete backup for each of the first binds. */
export function adviseOnUnsavedBinds(view: ClusterView, binds: readonly UnsavedBind[]): readonly Advice[] {
  return binds.slice(0, partsMax).flatMap((bind) => [offerMove(view, bind), offerConsent(bind)]);
}

/** Gives the commands that move the files into a volume, if one known node has them. */
function offerMove(view: ClusterView, bind: UnsavedBind): Advice {
  const { service, source, target } = bind;
  const { Name, Labels } = service.spec;
  const node = findOnlyNode(view, bind);
  if (node === undefined)
    return `to have the files of ${Name} saved, give each of its tasks a volume of its own at ${target}, and fill that with "tscluster volume import" while the service is stopped`;
  const stack = Labels[stackLabel];
  const key = suggestVolumeName(Name.replace(`${stack}_`, ''), target);
  const volume = stack === undefined ? key : `${stack}_${key}`;
  // The host's shell reads the words of `ssh` a second time.
  const tar = `tar -c --xattrs --numeric-owner -C ${shellArgument(shellArgument(source))} .`;
  const copy = makeWay(
    `to have the files of ${Name} saved, copy them into a volume`,
    `tscluster service stop ${Name}`,
    `ssh ${shellArgument(`root@${hostnameOf(node)}`)} ${tar} | tscluster volume import --node ${shellArgument(nodeReference(view, node))} ${shellArgument(volume)}`,
  );
  const sharers = listSharers(view, bind);
  const others = sharers.length === 0 ? '' : ` (${listed(sharers)} must get it too)`;
  const start = `tscluster service start ${Name}`;
  const mount = shellArgument(`type=volume,source=${volume},target=${target}`);
  const use =
    stack === undefined
      ? makeWay(
          `if the import has succeeded, mount the volume${others}`,
          `tscluster service update --mount-add ${mount} ${Name}`,
          start,
        )
      : makeWay(
          `if the import has succeeded, write "- ${key}:${target}" in place of the present mount${others}, add "${key}:" under the top-level volumes, and deploy again`,
          `tscluster stack deploy ${shellArgument(stack)}`,
          start,
        );
  const ways = [copy, use];
  return { text: ways.map(({ text, steps }) => `${text}: ${steps.map(({ run }) => run).join('; ')}`).join('; '), ways };
}

/** Finds the node with the bind's files. Undefined: it is not known, or there may be several. */
function findOnlyNode(view: ClusterView, { service, source }: UnsavedBind): Node | undefined {
  const isOneFolder =
    !source.includes('{{') && listDataBinds(view, imaginedTask(service), service.spec).includes(source);
  return isOneFolder ? view.get('node', findBindHome(view, service)?.nodeId ?? '') : undefined;
}

/** Lists the other services that mount the same path, and would go on reading the old files. */
function listSharers(view: ClusterView, { service, source, volume = source }: UnsavedBind): readonly string[] {
  return [...view.list('service')].flatMap(({ id, spec }) =>
    id !== service.id &&
    spec.TaskTemplate.ContainerSpec.Mounts?.some(({ Source }) => Source === source || Source === volume)
      ? spec.Name
      : [],
  );
}

function offerConsent({ service, source, volume, target }: UnsavedBind): Advice {
  const { Name, Labels } = service.spec;
  const condition = `if you save the files of ${Name} in another way`;
  const label = `${ownLabels.noBackup.name}=${[...ownLabels.noBackup.read(Labels), target].join(',')}`;
  if (Labels[stackLabel] === undefined)
    return offerCommand(condition, `tscluster service update --label-add ${shellArgument(label)} ${Name}`);
  const line = `{ type: bind, source: ${JSON.stringify(source)}, target: ${JSON.stringify(target)}, x-backup: false }`;
  const change = volume === undefined ? `write the mount as ${line}` : 'give the volume x-backup: false';
  return `${condition}, ${change}, or with Docker's client add ${label} to deploy.labels, and deploy again`;
}
