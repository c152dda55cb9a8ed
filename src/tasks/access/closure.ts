/**
 * What closes a limited access for changes: anything with more rights that would run or read the
 * images, volumes, secrets and configs which that access writes. Pure.
 */
import { ClusterError } from '../../lib/errors.ts';
import {
  isLimited,
  type Limit,
  type LimitedAccess,
  owns,
  ownsName,
  ownsRepository,
  stateOf,
} from '../../model/access.ts';
import type { Service, Task } from '../../model/objects.ts';
import { revisionsOf, withPresentNetworks } from '../../model/revisions.ts';
import { findSourceRevision } from '../../model/rollback.ts';
import { secretSettings } from '../../model/secret-settings.ts';
import { ownLabels } from '../../model/service-labels.ts';
import type { Labels, ServiceSpec } from '../../model/spec.ts';
import { TaskState } from '../../model/task-state.ts';
import { isUpdating } from '../../model/update.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import { publishMode } from '../../model/values/ports.ts';
import type { ClusterView } from '../../model/view.ts';
import { isNamedVolume } from '../../model/volume.ts';
import { judgeTrial } from '../releases/trial.ts';
import { isLive } from '../task.ts';
import { adviseOnNeeds, listFiles, listServiceNeeds, type Need, nameNeeds, needOwnership } from './needs.ts';

interface Cause {
  readonly text: string;
  readonly needs: readonly Need[];
}

const causesShownMax = 5;

/** Errors: `permission_denied`. */
export function checkOpen(view: ClusterView, access: LimitedAccess, now: number): void {
  const [why] = explainClosure(view, access, now);
  if (why !== undefined) throw new ClusterError('permission_denied', why);
}

/** Returns one text, or none if the access is open. */
export function explainClosure(view: ClusterView, access: LimitedAccess, now: number): readonly string[] {
  const { limit } = access;
  const services = [...view.list('service')];
  const lasting = [
    ...services.flatMap(({ spec }) => judgeSpec(view, limit, spec)),
    ...judgeSettings(view, limit, view.cluster()?.spec.Labels),
  ];
  if (lasting.length > 0) return describeCauses(access, lasting);
  const waysBack = services.filter(isUpdating).flatMap((service) => listWaysBack(view, service, now));
  return describeCauses(access, [
    ...listRunningSpecs(view).flatMap((spec) => judgeSpec(view, limit, spec, 'a task of')),
    ...waysBack.flatMap((spec) => judgeSpec(view, limit, spec, 'a possible rollback of')),
  ]);
}

/** Tells a user with full access which others this spec closes. */
export function warnOfClosingSpec(view: ClusterView, spec: ServiceSpec, now: number): readonly string[] {
  return listLimited(view, now).flatMap((access) => describeCauses(access, judgeSpec(view, access.limit, spec)));
}

/** The same for the labels of the cluster. */
export function warnOfClosingSettings(view: ClusterView, labels: Labels, now: number): readonly string[] {
  return listLimited(view, now).flatMap((access) => describeCauses(access, judgeSettings(view, access.limit, labels)));
}

/** Lists the limited accesses that are valid. */
export function listLimited(view: ClusterView, now: number): readonly LimitedAccess[] {
  return [...view.list('access')].filter(isLimited).filter((one) => stateOf(one, view.cluster(), now) === 'valid');
}

/**
 * Lists every spec that an automatic rollback may install, or take parts from. Unlike
 * `findWayBack` it assumes the worst of each condition that can still change.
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
    if (judgeTrial(revision.trial, revision.spec, view.tasksOfService(id), now) === undefined) break;
    next = revision.follows ?? revision.number - 1;
  }
  return specs;
}

/**
 * Returns what a task still has of its service. Routes and ingress ports follow the current spec,
 * and its log driver may be the cluster's default.
 */
export function toServiceSpec({ serviceName, serviceLabels, spec, endpoint }: Task): ServiceSpec {
  const { LogDriver: _, ...TaskTemplate } = spec;
  const kept = Object.entries(serviceLabels).filter(([name]) => name !== ownLabels.routes.name);
  const Ports = (endpoint.Ports ?? []).filter((port) => publishMode(port) === 'host');
  return { Name: serviceName, Labels: Object.fromEntries(kept), TaskTemplate, Mode: {}, EndpointSpec: { Ports } };
}

/** Lists each spec once. A replaced task on a dead node must not block deploys until it returns. */
function listRunningSpecs(view: ClusterView): readonly ServiceSpec[] {
  const isStopping = ({ status, nodeId }: Task) =>
    status.state <= TaskState.running && (view.get('node', nodeId)?.status.state ?? 'down') !== 'down';
  const tasks = [...view.list('task')].filter((task) => isLive(task) || isStopping(task));
  return [...new Map(tasks.map((task) => [`${task.serviceId} ${task.specVersion}`, task])).values()].map(toServiceSpec);
}

/** Lists what a service outside the stacks uses of them. */
export function listBorrowed(view: ClusterView, limit: Limit, spec: ServiceSpec): readonly string[] {
  if (owns(limit, spec)) return [];
  const { Image, Mounts = [] } = spec.TaskTemplate.ContainerSpec;
  const { repository } = shownImageName(Image);
  return [
    ...(ownsName(limit, spec.Name) ? ['the prefix of their names'] : []),
    ...(ownsRepository(limit, repository) ? [`the image ${repository}`] : []),
    ...Mounts.filter(isNamedVolume).flatMap(({ Source }) => (ownsName(limit, Source) ? `the volume ${Source}` : [])),
    ...listFiles(view, spec).flatMap(({ kind, file }) => (owns(limit, file) ? `the ${kind} ${file.Name}` : [])),
  ];
}

function judgeSpec(view: ClusterView, limit: Limit, spec: ServiceSpec, subject = 'service'): readonly Cause[] {
  if (owns(limit, spec)) {
    const needs = listServiceNeeds(view, limit, spec);
    return needs.length === 0 ? [] : [{ text: `${subject} ${spec.Name} has ${nameNeeds(needs)}`, needs }];
  }
  const borrowed = listBorrowed(view, limit, spec).join(', ');
  const text = `${subject} ${spec.Name}, outside its stacks, uses ${borrowed}`;
  return borrowed === '' ? [] : [{ text, needs: needOwnership(limit, spec) }];
}

function judgeSettings(view: ClusterView, limit: Limit, labels: Labels | undefined): readonly Cause[] {
  return secretSettings.flatMap(({ label: setting }) => {
    const secret = view.secretByName(setting.read(labels));
    if (secret === undefined || !owns(limit, secret.spec)) return [];
    const what = `the setting ${setting.name.replace('tscluster.', '--')}`;
    return { text: `${what} uses the secret ${secret.spec.Name}`, needs: [{ what, key: '' }] };
  });
}

function describeCauses(access: LimitedAccess, causes: readonly Cause[]): readonly string[] {
  if (causes.length === 0) return [];
  const texts = [...new Set(causes.map(({ text }) => text))].slice(0, causesShownMax);
  const needs = causes.flatMap((cause) => cause.needs);
  const advice = needs.every(({ option }) => option !== undefined)
    ? adviseOnNeeds(access, needs)
    : 'Only full access may deploy its stacks until that has ended';
  return [`access "${access.name}" can change nothing while ${texts.join(', and ')}. ${advice}`];
}
