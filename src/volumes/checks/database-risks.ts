/** The specs with which two servers could write one database's folder, which destroys it. Pure. */

import { replicasOf } from '../../model/defaults.ts';
import type { Service } from '../../model/objects.ts';
import { scaleToMax } from '../../model/schedules/autoscale.ts';
import { isJobSpec } from '../../model/services/job.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import { isOneOff, originOf } from '../../model/services/one-off.ts';
import { hasSameImage } from '../../model/services/renamed.ts';
import { isStopped } from '../../model/services/stopped.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import { contradict } from '../../model/values/constraint.ts';
import { findServer, isNetworkFileSystem } from '../../model/values/volume-options.ts';
import type { ClusterView } from '../../model/view.ts';
import { dataFolderOf } from '../../model/volumes/data-folders.ts';
import { databaseOf } from '../../model/volumes/database-servers.ts';
import { mountKeptVolumes } from '../../model/volumes/kept.ts';
import { expandForService, isDefined } from '../../tasks/mounts.ts';
import { isGlobal } from '../../tasks/slot.ts';
import { isLive } from '../../tasks/task.ts';
import { maxPerNode } from '../../tasks/up-to-date.ts';
import { imagineConsumer, isOnOneHost, isPinnedApart } from '../consumers.ts';
import { findDefinition, readDefinition } from '../definitions.ts';
import { listInheritedVolumes } from '../kept.ts';
import { describeAnswers } from './label-advice.ts';
import type { ServiceWrite } from './service-write.ts';

type Subject = Pick<Service, 'id' | 'spec'>;

/** Where the files of a service's database lie. */
interface DataPlace {
  /** Equal for two mounts of one folder. Templates that depend on the task or its node stay. */
  readonly key: string;
  /** For messages, such as `volume "data"`. */
  readonly label: string;
  /** The part of the mount that decides the folder, for messages. */
  readonly part: string;
  /** All nodes reach the same files. */
  readonly isShared: boolean;
}

interface SecondServer {
  /** Stays the same for as long as the same servers meet on the same folder. */
  readonly key: string;
  readonly text: string;
}

const harm = 'two database servers on one folder destroy its data';
const noServer = `give it the label ${ownLabels.database.name}=false (in a stack file, under deploy.labels)`;

export function findSecondServerRefusal({ view, id, spec, before }: ServiceWrite): string | undefined {
  const listOthers = (place: DataPlace) => listPossibleUsers(view, place);
  const found = listSecondServers(view, { id, spec }, listOthers);
  const known = before && found.length > 0 ? listSecondServers(view, before, listOthers) : [];
  const added = found.find(({ key }) => !known.some((one) => one.key === key));
  if (added === undefined || isOneOff(spec.Labels)) return added?.text;
  return `${added.text}. Then ${spec.Labels[stackLabel] === undefined ? '' : 'deploy again, or '}repeat the command`;
}

/** Lists the services that may reach the place. Any service may reach a path or a device. */
function listPossibleUsers(view: ClusterView, { key }: DataPlace): Iterable<Service> {
  const [root, name = ''] = splitPath(key);
  if (root !== 'volume:' || name.includes('{{')) return view.list('service');
  return new Set([...view.servicesUsingVolume(name), ...view.servicesBy('template', 'volume')]);
}

/** Warns of the second servers that a service has from before the leader refused them. */
export function warnOfSecondServer(view: ClusterView, service: Service): readonly string[] {
  // The index of volumes spares each look at the problems a comparison of all pairs of services.
  const listSharers = () =>
    new Set(listMountsOf(service.spec).flatMap(({ Source = '' }) => [...view.servicesUsingVolume(Source)]));
  return listSecondServers(view, service, listSharers).map(({ text }) => text);
}

/** Refuses a database on shared storage that could start beside a task on a cut-off node. */
export function findSharedStorageRefusal({ view, id, spec, before }: ServiceWrite): string | undefined {
  const findOpenPlace = (subject: Subject): DataPlace | undefined => {
    const place = databaseOf(subject.spec) && findDataPlace(view, subject);
    const mayMove = !isGlobal(subject) && !isOnOneHost(view, subject.spec);
    return place?.isShared && mayMove && !/\.Task\.(ID|Name)/.test(place.key) ? place : undefined;
  };
  const { name } = ownLabels.exclusive;
  const place = Object.hasOwn(spec.Labels, name) ? undefined : findOpenPlace({ id, spec });
  if (place === undefined) return undefined;
  if (before && !ownLabels.exclusive.read(before.spec.Labels) && findOpenPlace(before)?.key === place.key)
    return undefined;
  const answers = {
    true: 'the first server stops in time, also when the managers are lost',
    false: 'the storage itself keeps a second server out',
  };
  return [
    `service ${spec.Name} keeps a database in ${place.label} on shared storage. If its node is cut off, a second server starts elsewhere, and ${harm}.`,
    ...describeAnswers({ spec, isNew: before === undefined, label: name, answers }),
    'A constraint such as node.hostname==NAME also ends the risk',
  ].join('\n');
}

function listSecondServers(
  view: ClusterView,
  given: Subject,
  listOthers: (place: DataPlace) => Iterable<Service>,
): readonly SecondServer[] {
  const subject = resolveOneOff(view, given);
  const place = hasReplicas(given.spec) ? findDataPlace(view, addKeptMounts(view, subject)) : undefined;
  if (place === undefined) return [];
  const { Name } = subject.spec;
  const rivals = [...listOthers(place)].filter(
    (other) =>
      other.id !== given.id && mayRun(view, other) && isRival(view, subject, place, resolveOneOff(view, other)),
  );
  // Replicas can meet only in what the spec itself mounts, since a kept volume belongs to one slot.
  const common = subject === given ? findDataPlace(view, subject) : undefined;
  const meetsItself = common !== undefined && mayMeetItself(view, subject.spec, common);
  return [
    ...(meetsItself ? [{ key: common.key, text: describeReplicas(Name, common) }] : []),
    ...rivals.map(({ id, spec }) => ({ key: `${id} ${place.key}`, text: describeRivals(given.spec, spec, place) })),
  ];
}

/** Returns a one-off as its service with another task, since it has that service's volumes. */
function resolveOneOff(view: ClusterView, subject: Subject): Subject {
  const origin = originOf(subject.spec.Labels);
  const service = origin && view.get('service', origin.serviceId);
  if (service === undefined) return subject;
  return { id: service.id, spec: { ...service.spec, TaskTemplate: subject.spec.TaskTemplate } };
}

function describeRivals({ Name, Labels }: ServiceSpec, other: ServiceSpec, { label }: DataPlace): string {
  if (isOneOff(other.Labels))
    return `the one-off task ${other.Name} runs a database's server in ${label}, and ${harm}. Let it end, or run "tscluster service rm ${other.Name}"`;
  if (isOneOff(Labels))
    return `the command would start a server beside that of ${other.Name} in ${label}, and ${harm}. Run "tscluster service stop ${other.Name}" first, or name another command after "--", such as the database's client. If ${other.Name} is no server, ${noServer}`;
  return `services ${Name} and ${other.Name} both keep a database in ${label}, and ${harm}. Give each its own volume. If ${Name} replaces ${other.Name}, first run "tscluster service rm ${other.Name}". If one of them is no server, ${noServer}`;
}

/** Adds the kept volumes of the first slot, since another service may mount them by their names. */
function addKeptMounts(view: ClusterView, { id, spec }: Subject): Subject {
  const { keptVolumes } = view.get('service', id) ?? { keptVolumes: listInheritedVolumes(view, spec) };
  return { id, spec: { ...spec, TaskTemplate: mountKeptVolumes({ spec, keptVolumes }, 1, spec.TaskTemplate) } };
}

function describeReplicas(service: string, { label, part, isShared }: DataPlace): string {
  const perNode = isShared
    ? ''
    : ', or give each its own node with "max_replicas_per_node: 1" under deploy.placement (--replicas-max-per-node 1; Docker\'s client needs version 3.8 of the file)';
  return `the replicas of ${service} can meet in ${label}, and ${harm}. Keep one replica, or put {{.Task.Slot}} into ${part}${perNode}. If ${service} is no server, ${noServer}`;
}

function hasReplicas(spec: ServiceSpec): boolean {
  return isGlobal({ spec }) || isOneOff(spec.Labels) || replicasOf(scaleToMax(spec)) > 0;
}

function mayRun(view: ClusterView, service: Service): boolean {
  const tasks = isOneOff(service.spec.Labels) ? [...view.tasksOfService(service.id)] : [];
  return !isStopped(service) && hasReplicas(service.spec) && (tasks.length === 0 || tasks.some(isLive));
}

function mayMeetItself(view: ClusterView, spec: ServiceSpec, { key, isShared }: DataPlace): boolean {
  if (!isGlobal({ spec }) && replicasOf(scaleToMax(spec)) < 2) return false;
  // The tasks of a global service all have the same slot.
  if ((isGlobal({ spec }) ? /\.Task\.(ID|Name)/ : /\.Task\./).test(key)) return false;
  const isOnePerNode = isGlobal({ spec }) || maxPerNode(spec.TaskTemplate) === 1;
  return !isOnePerNode || (isShared && !isOnOneHost(view, spec));
}

/** Whether the other service runs a server that can meet the subject's in `place`. */
function isRival(view: ClusterView, subject: Subject, place: DataPlace, other: Subject): boolean {
  const inFirstSlot = (key = '') => key.replaceAll(/\{\{ *\.Task\.Slot *\}\}/g, '1');
  if (
    inFirstSlot(findDataPlace(view, addKeptMounts(view, other))?.key) !== inFirstSlot(place.key) ||
    /\.Task\.ID/.test(place.key)
  )
    return false;
  // A one-off with its service's own command is a second replica, whatever script that command is.
  if (subject.id === other.id && readCommand(subject.spec) === readCommand(other.spec)) return true;
  const [ours, theirs] = [databaseOf(subject.spec), databaseOf(other.spec)];
  if (ours === undefined || ours.database !== theirs?.database) return false;
  // An image of unknown name on a database's volume is more often a backup tool than a server.
  if (!(ours.isCertain && theirs.isCertain) && !hasSameImage(subject.spec, other.spec)) return false;
  return place.isShared || !areApart(view, subject, other);
}

function readCommand({ TaskTemplate: { ContainerSpec } }: ServiceSpec): string {
  return [...(ContainerSpec.Command ?? []), ...(ContainerSpec.Args ?? [])].join(' ');
}

/** Whether no node can run both. A constraint that no node meets yet does not show that alone. */
function areApart(view: ClusterView, one: Subject, other: Subject): boolean {
  if (contradict(one.spec.TaskTemplate.Placement, other.spec.TaskTemplate.Placement)) return true;
  const [first, second] = [imagineConsumer(view, one), imagineConsumer(view, other)];
  return isPinnedApart(view, first, [second]) && isPinnedApart(view, second, [first]);
}

function listMountsOf(spec: ServiceSpec): readonly Mount[] {
  return spec.TaskTemplate.ContainerSpec.Mounts ?? [];
}

/** Finds the folder of a service's database. A job has none: it prepares or saves the files. */
function findDataPlace(view: ClusterView, subject: Subject): DataPlace | undefined {
  const { spec } = subject;
  const target = isJobSpec(spec) ? undefined : dataFolderOf(spec)?.target;
  const mount = listMountsOf(spec).find(({ Target }) => Target === target);
  if (mount === undefined) return undefined;
  const server = databaseOf(spec);
  return findPlace(view, subject, mount, server?.mount === mount ? server.folder : mount.Target);
}

/** Says to which files a path in the mount leads. */
export function findPlace(view: ClusterView, subject: Subject, mount: Mount, path: string): DataPlace {
  const below = splitPath(path).slice(splitPath(mount.Target).length);
  const { key: root, isShared, ...words } = locate(view, mount);
  const key = expandForService(splitPath([root, mount.VolumeOptions?.Subpath, ...below].join('/')).join('/'), subject);
  return { ...words, key, isShared: isShared && !/\.Node\./.test(key) };
}

/** Says where a mount's files lie. Two volumes with the same device are one folder. */
function locate(view: ClusterView, mount: Mount): DataPlace {
  const { Type, Source = '' } = mount;
  if (Type !== 'volume') return { key: `host:/${Source}`, label: Source, part: 'that path', isShared: false };
  const label = `volume "${Source}"`;
  const { driver = 'local', options = {} } =
    (isDefined(mount) ? readDefinition(mount) : findDefinition(view, Source)) ?? {};
  const { type = '', device = '', o = '' } = options;
  if (driver !== 'local' || device === '' || type === 'tmpfs')
    return { key: `volume:/${Source}`, label, part: "the volume's name", isShared: driver !== 'local' };
  const isShared = isNetworkFileSystem(type);
  const server = isShared ? (findServer({ type, device, options: o }) ?? '') : 'host';
  const path = server === '' ? device : device.replace(/^.*:(?=\/)/, '');
  return { key: `${server}:/${path}`, label, part: "the volume's name and its device", isShared };
}

function splitPath(path: string): readonly string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.');
}
