/** What a restore in place undoes: compares a backup with the present. Pure. */
import { listed } from '../../lib/listed.ts';
import { sameService, sameSpec } from '../../model/equal.ts';
import type { Cluster, Node, Service, Task } from '../../model/objects.ts';
import { type Route, routeAddress } from '../../model/routes/route.ts';
import { routesOf } from '../../model/routes/routing.ts';
import { fileKinds } from '../../model/services/file-versions.ts';
import { hasSchedule } from '../../model/services/job.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import { isStopped } from '../../model/services/stopped.ts';
import type { ServiceSpec, TaskSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { isDataMount } from '../../model/volumes/data.ts';
import { isSameImage } from '../../model/volumes/kept.ts';
import { canWrite } from '../../releases/trial.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { isJob } from '../../tasks/slot.ts';
import { isOnNode } from '../../tasks/task.ts';

/** What this node knows of the cluster as it is now. */
export interface Present {
  /** Its copy of the store. Absent: it has none that can be read. */
  readonly view?: ClusterView | undefined;
  /** The tasks of that copy, or else those of this node. */
  readonly tasks: readonly Omit<Task, 'meta'>[];
  /** The key that unlocks this manager, empty without autolock. Absent: a worker does not know. */
  readonly unlockKey?: string | undefined;
}

export interface ChangedImage {
  readonly service: Service;
  /** The image that has had the service's data since the backup. */
  readonly image: string;
}

/**
 * Lists the backup's services that would run an earlier image on data that a later one may have
 * converted. A job without a schedule is left out: it does not run again, but a start would run it.
 */
export function listChangedImages(backup: ClusterView, { view, tasks }: Present): readonly ChangedImage[] {
  const newTasks = tasks.filter((task) => isOnNode(task) && backup.get('task', task.id) === undefined);
  const running = Map.groupBy(newTasks, ({ serviceName }) => serviceName);
  const added = listServices(view).filter(({ spec }) => backup.serviceByName(spec.Name) === undefined);
  return listServices(backup).flatMap((service) => {
    const { Name, Labels, TaskTemplate } = service.spec;
    if (isStopped(service) || (isJob(service) && !hasSchedule(Labels))) return [];
    const now = view?.serviceByName(Name);
    if (!canWrite(service.spec, service) && !(now !== undefined && canWrite(now.spec, now))) return [];
    // A service that was renamed has left its data to a new one.
    const heirs = now === undefined ? added.filter(({ spec }) => sharesData(spec.TaskTemplate, TaskTemplate)) : [now];
    const specs = [...heirs.map(({ spec }) => spec.TaskTemplate), ...(running.get(Name) ?? []).map(({ spec }) => spec)];
    const images = specs.map(({ ContainerSpec }) => ContainerSpec.Image);
    const image = images.find((later) => !isSameImage(later, TaskTemplate.ContainerSpec.Image));
    return image === undefined ? [] : { service, image };
  });
}

function sharesData(first: TaskSpec, second: TaskSpec): boolean {
  const listSources = ({ ContainerSpec }: TaskSpec) =>
    new Set(ContainerSpec.Mounts?.filter(isDataMount).map(({ Source }) => Source));
  return !listSources(first).isDisjointFrom(listSources(second));
}

function listServices(view: ClusterView | undefined): readonly Service[] {
  return [...(view?.list('service') ?? [])].filter(({ spec }) => !isOneOff(spec.Labels));
}

/** Describes what goes back, in one line for each object. */
export function describeUndone(backup: ClusterView, present: Present): readonly string[] {
  const stops = listChangedImages(backup, present).map(
    ({ service: { spec }, image }) =>
      `service ${spec.Name} is restored as stopped: ${image} has had its data, which ${spec.TaskTemplate.ContainerSpec.Image} may not read`,
  );
  const { view } = present;
  if (view === undefined)
    return [
      'every change since the backup: this node has no copy of the state to compare it with, and knows only its own containers',
      ...stops,
      ...(present.unlockKey === undefined && backup.cluster()?.unlockKey !== undefined
        ? ['autolock has the key of the backup: store what "tscluster unlock-key" shows after the restore']
        : []),
    ];
  return [
    ...compare('service', [backup, view].map(nameServices), describeService),
    ...stops,
    ...describeLocks(backup, view),
    ...fileKinds.flatMap((kind) => {
      const name = (from: ClusterView) =>
        new Map(
          [...from.list(kind)].flatMap((file) => (file.replacedAt === undefined ? [[file.spec.Name, file]] : [])),
        );
      return compare(kind, [backup, view].map(name), (then, now) => then.id !== now.id && 'gets its earlier content');
    }),
    ...compare(
      'access',
      [backup, view].map((from) => new Map([...from.list('access')].map((access) => [access.name, access]))),
      (then, now) => {
        if (then.id !== now.id) return 'ends, and the revoked one of that name is valid again';
        return !sameSpec([then.readOnly, then.limit], [now.readOnly, now.limit]) && 'gets its earlier rights';
      },
      'was revoked, and is valid again',
    ),
    ...[...backup.list('node')].flatMap((node) => describeNode(node, view.get('node', node.id))),
    ...describeSettings(backup.cluster(), view.cluster()),
  ];
}

function nameServices(view: ClusterView): ReadonlyMap<string, Service> {
  return new Map(listServices(view).map((service) => [service.spec.Name, service]));
}

/** Describes the objects of one kind that differ. `describe` returns false for equal ones. */
function compare<T>(
  noun: string,
  [then, now]: readonly ReadonlyMap<string, T>[],
  describe: (then: T, now: T) => string | false,
  returns = 'was removed, and comes back',
): readonly string[] {
  return [...new Set([...(then?.keys() ?? []), ...(now?.keys() ?? [])])].sort().flatMap((name) => {
    const [before, after] = [then?.get(name), now?.get(name)];
    if (before === undefined) return `${noun} ${name} is new, and is removed`;
    const text = after === undefined ? returns : describe(before, after);
    return text === false ? [] : `${noun} ${name} ${text}`;
  });
}

function describeService(then: Service, now: Service): string | false {
  const { Image } = then.spec.TaskTemplate.ContainerSpec;
  if (isStopped(then) !== isStopped(now))
    return isStopped(then) ? 'is stopped again' : `is no longer stopped, and has ${Image}`;
  if (Image !== now.spec.TaskTemplate.ContainerSpec.Image) return `goes back to ${Image}`;
  if (then.id !== now.id) return 'was created again, and gets new containers';
  return !sameService(then.spec, now.spec) && 'gets its earlier settings';
}

/** Names the routes and ports that are closed now, and that the backup opens or locks otherwise. */
function describeLocks(backup: ClusterView, view: ClusterView): readonly string[] {
  const routes = listServices(view).flatMap(({ spec }) => routesOf(spec));
  const present = new Map(routes.map((route) => [routeAddress(route), route]));
  return listServices(backup).flatMap(({ spec }) => [
    ...routesOf(spec).flatMap((route) => {
      const now: Partial<Route> = present.get(routeAddress(route)) ?? {};
      const keys = (['auth', 'allow'] as const).filter((key) => now[key] && !sameSpec(now[key], route[key]));
      return keys.length === 0 ? [] : `route ${routeAddress(route)} loses its present ${listed(keys)}`;
    }),
    ...describePorts(spec, view.serviceByName(spec.Name)?.spec),
  ]);
}

function describePorts({ Name, EndpointSpec }: ServiceSpec, now: ServiceSpec | undefined): readonly string[] {
  return (EndpointSpec?.Ports ?? []).flatMap(({ TargetPort, PublishedPort, HostIP }) => {
    const address = now?.EndpointSpec?.Ports?.find((port) => port.TargetPort === TargetPort)?.HostIP;
    if (!address || address === HostIP) return [];
    return `port ${PublishedPort || TargetPort} of ${Name} is open on ${HostIP || 'all addresses'} again, not only on ${address}`;
  });
}

function describeNode(then: Node, now: Node | undefined): readonly string[] {
  const name = `node ${hostnameOf(then)}`;
  if (now === undefined) return [`${name} was removed, and is listed again`];
  if (then.spec.Role !== now.spec.Role) return [`${name} is a ${then.spec.Role} again`];
  return sameSpec(then.spec, now.spec) ? [] : [`${name} gets its earlier labels and availability`];
}

function describeSettings(then: Cluster | undefined, now: Cluster | undefined): readonly string[] {
  const [before, after] = [then, now].map((cluster) => ({ ...cluster?.spec, EncryptionConfig: undefined }));
  return [
    ...(sameSpec(before, after) ? [] : ['the cluster gets its earlier settings']),
    ...(sameSpec(then?.rootCa.joinTokens, now?.rootCa.joinTokens) ? [] : ['the earlier join tokens are valid again']),
  ];
}
