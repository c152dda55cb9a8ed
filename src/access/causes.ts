/**
 * Finds why a limited access is suspended, which means that it may change nothing. A cause is
 * anything with more rights that would run or read the images, volumes, secrets and configs which
 * that access writes. Pure.
 */
import {
  isLimited,
  type Limit,
  type LimitedAccess,
  owns,
  ownsName,
  ownsRepository,
  splitGrant,
  stateOf,
} from '../model/access.ts';
import { secretSettings } from '../model/cluster/secret-settings.ts';
import type { Service, Task } from '../model/objects.ts';
import { revisionsOf, withPresentNetworks } from '../model/releases/revisions.ts';
import { findSourceRevision } from '../model/releases/rollback.ts';
import { isUpdating } from '../model/releases/update.ts';
import { ownLabels } from '../model/services/labels.ts';
import { getWaitingSpec, listUsedSpecs } from '../model/services/next-spec.ts';
import type { Labels, ServiceSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import { shownImageName } from '../model/values/image-reference.ts';
import { publishMode } from '../model/values/ports.ts';
import type { ClusterView } from '../model/view.ts';
import { omitKeptMounts } from '../model/volumes/kept.ts';
import { isNamedVolume } from '../model/volumes/volume.ts';
import { findTrial, getFollowed } from '../releases/trial.ts';
import { isLive } from '../tasks/task.ts';
import { listFiles, listServiceNeeds, type Need, nameNeeds, ownImageAdvice } from './needs.ts';
import { isOwnVolume } from './view.ts';

export interface Cause {
  readonly text: string;
  readonly needs: readonly Need[];
}

/**
 * Lists the causes that stay until a user acts: those in the given services, and those in the
 * cluster's settings.
 */
export function listLastingCauses(
  view: ClusterView,
  limit: Limit,
  services: Iterable<Service> = view.list('service'),
): readonly Cause[] {
  return [
    ...[...services].flatMap((service) => listServiceCauses(view, limit, service)),
    ...listSettingsCauses(view, limit, view.cluster()?.spec.Labels),
  ];
}

/**
 * Lists the lasting causes, or else those that end with an update. An empty list means that the
 * access is open.
 */
export function listCauses(view: ClusterView, limit: Limit, now: number): readonly Cause[] {
  const lasting = listLastingCauses(view, limit);
  if (lasting.length > 0) return lasting;
  const waysBack = [...view.list('service')].filter(isUpdating).flatMap((service) => listWaysBack(view, service, now));
  return [
    ...listRunningSpecs(view).flatMap((spec) => listSpecCauses(view, limit, spec, 'a task of')),
    ...waysBack.flatMap((spec) => listSpecCauses(view, limit, spec, 'a possible rollback of')),
  ];
}

/** Lists the limited accesses that are valid. */
export function listLimited(view: ClusterView, now: number): readonly LimitedAccess[] {
  return [...view.list('access')].filter(isLimited).filter((one) => stateOf(one, view.cluster(), now) === 'valid');
}

/**
 * Finds the limited access that owns the image of an `image` grant. Another access with that grant
 * could replace the owner's image.
 */
export function findImageOwner(view: ClusterView, grant: string, now: number): LimitedAccess | undefined {
  const { kind, value } = splitGrant(grant);
  return kind === 'image' ? listLimited(view, now).find(({ limit }) => ownsRepository(limit, value)) : undefined;
}

/**
 * Lists every spec that an automatic rollback may install, or take parts from. Unlike `findWayBack`
 * this function assumes the worst of each condition that can still change.
 */
export function listWaysBack(
  view: ClusterView,
  { id, spec, previousSpec }: Pick<Service, 'id' | 'spec' | 'previousSpec'>,
  now: number,
): readonly ServiceSpec[] {
  if (previousSpec === undefined || spec.UpdateConfig?.FailureAction !== 'rollback') return [];
  const revisions = revisionsOf(view, id);
  const specs = [previousSpec];
  let next = findSourceRevision(revisions, spec, previousSpec);
  for (const revision of revisions.toReversed()) {
    if (revision.number !== next) continue;
    specs.push(withPresentNetworks(view, id, revision.spec));
    if (findTrial(revision.trial, revision.spec, view.tasksOfService(id), now) === undefined) break;
    next = getFollowed(revision);
  }
  return specs;
}

/**
 * Returns the parts of its service's spec that a task still has. Routes and ingress ports are left
 * out because they follow the current spec, and the log driver because it may be the cluster's
 * default.
 */
export function toServiceSpec({ serviceName, serviceLabels, spec, endpoint }: Task): ServiceSpec {
  const { LogDriver: _, ...TaskTemplate } = omitKeptMounts(spec);
  const carried = Object.entries(serviceLabels).filter(([name]) => name !== ownLabels.routes.name);
  const Ports = (endpoint.Ports ?? []).filter((port) => publishMode(port) === 'host');
  return { Name: serviceName, Labels: Object.fromEntries(carried), TaskTemplate, Mode: {}, EndpointSpec: { Ports } };
}

/**
 * Lists the specs of the tasks that run or are stopping, each spec once. A replaced task on a dead
 * node is left out, so that it does not block deploys until the node returns.
 */
function listRunningSpecs(view: ClusterView): readonly ServiceSpec[] {
  const isStopping = ({ status, nodeId }: Task) =>
    status.state <= TaskState.running && (view.get('node', nodeId)?.status.state ?? 'down') !== 'down';
  const tasks = [...view.list('task')].filter((task) => isLive(task) || isStopping(task));
  return [...new Map(tasks.map((task) => [`${task.serviceId} ${task.specVersion}`, task])).values()].map(toServiceSpec);
}

/** Lists what a service outside the limit's stacks uses of those stacks. */
function listBorrowed(view: ClusterView, limit: Limit, spec: ServiceSpec): readonly Need[] {
  if (owns(limit, spec)) return [];
  const { Image, Mounts = [] } = spec.TaskTemplate.ContainerSpec;
  const { repository } = shownImageName(Image);
  return [
    ...(ownsName(limit, spec.Name) ? [{ what: 'the prefix of their names', key: '' }] : []),
    ...(ownsRepository(limit, repository) ? [{ what: `the image ${repository}`, key: 'image' }] : []),
    ...Mounts.filter(isNamedVolume).flatMap(({ Source }) =>
      isOwnVolume(view, limit, Source) ? { what: `the volume ${Source}`, key: 'volumes' } : [],
    ),
    ...listFiles(view, spec).flatMap(({ kind, file, key }) =>
      owns(limit, file) ? { what: `the ${kind} ${file.Name}`, key } : [],
    ),
  ];
}

/**
 * Lists what the spec uses of other limited accesses that are not suspended yet. Such a use would
 * suspend them, so no grant allows it. Otherwise a preview could stop the deploys of production by
 * naming production's image.
 */
export function listSuspendingNeeds(view: ClusterView, spec: ServiceSpec, now: number): readonly Need[] {
  return listLimited(view, now).flatMap(({ name, limit }) => {
    const borrowed = listBorrowed(view, limit, spec);
    if (borrowed.length === 0) return [];
    const others = [...view.list('service')].flatMap(listUsedSpecs);
    if (others.some((other) => listBorrowed(view, limit, other).length > 0)) return [];
    return borrowed.map(({ what, key }) => ({
      what: `${what}, because that would suspend access "${name}"`,
      key,
      instead: key === 'image' ? ownImageAdvice : 'Give the stack one of its own',
    }));
  });
}

/** Judges a service's spec, or else the waiting one, which would run what the access writes. */
function listServiceCauses(view: ClusterView, limit: Limit, service: Service): readonly Cause[] {
  const causes = listSpecCauses(view, limit, service.spec);
  const waiting = getWaitingSpec(service);
  return causes.length > 0 || waiting === undefined
    ? causes
    : listSpecCauses(view, limit, waiting, 'the waiting update of');
}

export function listSpecCauses(
  view: ClusterView,
  limit: Limit,
  spec: ServiceSpec,
  subject = 'service',
): readonly Cause[] {
  if (owns(limit, spec)) {
    const needs = listServiceNeeds(view, limit, spec);
    return needs.length === 0 ? [] : [{ text: `${subject} ${spec.Name} has ${nameNeeds(needs)}`, needs }];
  }
  const needs = listBorrowed(view, limit, spec);
  const text = `${subject} ${spec.Name}, outside its stacks, uses ${nameNeeds(needs)}`;
  return needs.length === 0 ? [] : [{ text, needs }];
}

export function listSettingsCauses(view: ClusterView, limit: Limit, labels: Labels | undefined): readonly Cause[] {
  return secretSettings.flatMap(({ label: setting }) => {
    const secret = view.secretByName(setting.read(labels));
    if (secret === undefined || !owns(limit, secret.spec)) return [];
    const what = `the setting ${setting.name.replace('tscluster.', '--')}`;
    return { text: `${what} uses the secret ${secret.spec.Name}`, needs: [{ what, key: '' }] };
  });
}
