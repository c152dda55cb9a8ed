/** What a spec needs beyond the stacks and grants of a limited access. Pure. */

import { isRecord } from '../lib/record.ts';
import { printable } from '../lib/text.ts';
import {
  findStack,
  hasStack,
  isGrantable,
  isGranted,
  isStackName,
  type Limit,
  type Named,
  owns,
  ownsName,
  ownsRepository,
  readPrefix,
  stackNameRule,
} from '../model/access.ts';
import { find } from '../model/lookup.ts';
import { isPseudoNetwork } from '../model/networks/network.ts';
import { type Route, routeAddress } from '../model/routes/route.ts';
import { routesOf } from '../model/routes/routing.ts';
import { listNeededNames, ownLabels, stackLabel } from '../model/services/labels.ts';
import { oneOffLabel } from '../model/services/one-off.ts';
import type { Labels, Mount, PortConfig, ServiceSpec } from '../model/spec.ts';
import { shownImageName } from '../model/values/image-reference.ts';
import { collide } from '../model/values/ports.ts';
import type { ClusterView } from '../model/view.ts';
import { readOneNode } from '../model/volumes/accepted-split.ts';
import { oneNodeLabel } from '../model/volumes/volume.ts';
import { followedBy } from '../tasks/neighbours.ts';
import {
  fileVerdicts,
  labelVerdicts,
  networkVerdicts,
  type Row,
  routeVerdicts,
  serviceVerdicts,
  type Verdicts,
  volumeLabelVerdicts,
} from './verdicts.ts';

export interface Need {
  /** The need in words, for people. */
  readonly what: string;
  /** The key of a stack file that causes the need. Empty: unknown. */
  readonly key: string;
  /**
   * The grant that would meet the need. Without `grant` or `stack`, only full access can meet it.
   */
  readonly grant?: string;
  /** The stack that the access would have to own. */
  readonly stack?: string;
  /** A sentence that says how to avoid the need. */
  readonly instead?: string;
}

export const ownImageAdvice =
  'Give the stack an image of its own: leave "image" out beside "build", or begin the name with that of the stack and a slash';

const freeGrants: readonly string[] = ['bind=/etc/localtime:ro', 'bind=/etc/timezone:ro'];

const labelRows: Verdicts = new Map<string, Row>([
  // The rule book already refuses this label from any client.
  [oneOffLabel, { verdict: 'free', key: '' }],
  ...Object.entries(labelVerdicts).map(([row, verdict]) => {
    const { name, stackKey = 'deploy' } = ownLabels[row as keyof typeof ownLabels];
    return [name, { verdict, key: stackKey }] as const;
  }),
]);
const routeRows: Verdicts = new Map(
  Object.entries(routeVerdicts).map(([name, verdict]) => [name, { verdict, key: 'x-routes' }]),
);

/** Returns the need for a grant, or none if the access has it. */
export function needGrant(limit: Limit, grant: string, key = ''): readonly Need[] {
  if (!isGrantable(grant)) return [{ what: grant, key }];
  if (freeGrants.includes(grant) || isGranted(limit, grant)) return [];
  return [{ what: grant, key, grant }];
}

/** Returns the need to own the object, or none if the access does. */
export function needOwnership(limit: Limit, spec: Named): readonly Need[] {
  if (owns(limit, spec)) return [];
  const label = spec.Labels[stackLabel];
  if (label !== undefined && !isStackName(label)) {
    const instead = `Only full access may use such a name: give the stack one of ${stackNameRule}`;
    return [{ what: `the stack ${label}`, key: '', instead }];
  }
  if (ownsName(limit, spec.Name))
    return [{ what: `${spec.Name} without --label ${stackLabel}=${readPrefix(spec.Name)}`, key: 'name' }];
  const stack = findStack(spec);
  return stack !== undefined && isStackName(stack)
    ? [{ what: `the stack ${stack}`, key: '', stack }]
    : [{ what: `${spec.Name}, whose name and label ${stackLabel} do not both name one of its stacks`, key: 'name' }];
}

export type ObjectKind = 'network' | 'secret' | 'config';

/**
 * Returns the need to own a network, secret or config, or none if the access does. A stack file may
 * give such an object any `name`, or declare it as external.
 */
export function needObjectOwnership(limit: Limit, kind: ObjectKind, spec: Named): readonly Need[] {
  const stack = spec.Labels[stackLabel];
  if (owns(limit, spec) || !hasStack(limit, stack)) return needOwnership(limit, spec);
  const instead = `Begin the name with ${stack}_, or make the ${kind} external, so that full access manages and grants it`;
  return [{ what: `the name ${spec.Name} for a ${kind} that it creates, changes or removes`, key: 'name', instead }];
}

/**
 * Returns the need to push an image under this name. A pushed image hides a registry's image of
 * that name from all stacks.
 */
export function needImage(limit: Limit, name: string): readonly Need[] {
  const { repository } = shownImageName(name);
  return ownsRepository(limit, repository) ? [] : needGrant(limit, `image=${repository}`, 'image');
}

export function listObjectNeeds(limit: Limit, kind: ObjectKind, spec: Named): readonly Need[] {
  return [
    ...needObjectOwnership(limit, kind, spec),
    ...listUnfree(kind === 'network' ? networkVerdicts : fileVerdicts, spec),
  ];
}

/**
 * Lists the needs of a service's spec, whoever owns the service. References may be ids or, in a
 * plan, names.
 */
export function listServiceNeeds(view: ClusterView, limit: Limit, spec: ServiceSpec): readonly Need[] {
  const { Mounts = [], Labels } = spec.TaskTemplate.ContainerSpec;
  // Following another stack's service is a need, because rebalancing leaves a followed service
  // alone. A followed service without a stack does not count, since its name also means a service
  // of the follower's own stack.
  const followed = followedBy(spec)
    .flatMap((name) => view.serviceByName(name)?.spec ?? [])
    .filter((other) => other.Labels[stackLabel] !== undefined && !owns(limit, other));
  // Depending on another stack's service is a need, because a dependant turns a job into a
  // migration, and decides when a service stops.
  const dependencies = listNeededNames(spec.Labels).filter((name) => !ownsName(limit, name));
  return [
    ...listUnfree(serviceVerdicts, spec),
    ...listUnfree(labelRows, pickSettings(spec.Labels)),
    ...needStackLabel(limit, Labels, 'labels'),
    ...dependencies.map((name) => ({ what: `a dependency on ${name}`, key: 'depends_on' })),
    ...followed.map(({ Name }) => ({ what: `a constraint on ${Name}`, key: 'deploy' })),
    ...listNetworkNeeds(view, limit, spec),
    ...listFiles(view, spec).flatMap(({ kind, file, key }) =>
      owns(limit, file) ? [] : needGrant(limit, `${kind}=${file.Name}`, key),
    ),
    ...Mounts.flatMap((mount) => listMountNeeds(limit, mount, spec.Labels)),
    ...(spec.EndpointSpec?.Ports ?? []).flatMap((port) => needPort(view, limit, port)),
    ...listUnfree(routeRows, routesOf(spec)),
    ...routesOf(spec).flatMap((route) => needDomain(view, limit, route)),
  ];
}

/** Lists the specs of the services outside the stacks of the access. */
export function listForeignSpecs(view: ClusterView, limit: Limit): readonly ServiceSpec[] {
  return Array.from(view.list('service'), ({ spec }) => spec).filter((spec) => !owns(limit, spec));
}

/** Returns the need for a port. No grant helps if another stack publishes the port on all nodes. */
function needPort(view: ClusterView, limit: Limit, port: PortConfig): readonly Need[] {
  const toGrant = ({ PublishedPort, Protocol }: PortConfig) =>
    `port=${PublishedPort || 'any'}${Protocol && Protocol !== 'tcp' ? `/${Protocol}` : ''}`;
  const collides = (other: PortConfig) => toGrant(other) === toGrant(port) && collide(port, other);
  return needGrant(limit, toGrant(port), 'ports').map((need) =>
    port.PublishedPort && listForeignSpecs(view, limit).some(({ EndpointSpec }) => EndpointSpec?.Ports?.some(collides))
      ? { what: `${need.what}, which another stack publishes`, key: need.key, instead: 'Choose another port' }
      : need,
  );
}

/** Returns the need for a route's domain. No grant helps if another stack has the very route. */
function needDomain(view: ClusterView, limit: Limit, route: Route): readonly Need[] {
  const address = routeAddress(route);
  return needGrant(limit, `domain=${route.host}`, 'x-routes').map((need) =>
    listForeignSpecs(view, limit).flatMap(routesOf).map(routeAddress).includes(address)
      ? { what: `the route ${address}, which another stack serves`, key: need.key, instead: 'Choose another host' }
      : need,
  );
}

interface FileUse {
  /**
   * `route-secret` is a kind of its own, because a route that serves a site with a wildcard's key
   * does not let its service read that key.
   */
  readonly kind: 'secret' | 'config' | 'route-secret';
  readonly file: Named;
  readonly key: string;
}

/**
 * Lists the existing secrets and configs that a spec names. The others do not matter, because no
 * write may name them.
 */
export function listFiles(view: ClusterView, spec: ServiceSpec): readonly FileUse[] {
  const { Secrets = [], Configs = [] } = spec.TaskTemplate.ContainerSpec;
  const use = (kind: FileUse['kind'], key: string, found: { readonly spec: Named } | undefined) =>
    found === undefined ? [] : [{ kind, key, file: found.spec }];
  return [
    ...Secrets.flatMap(({ SecretID, SecretName }) =>
      use('secret', 'secrets', view.get('secret', SecretID) ?? view.secretByName(SecretName)),
    ),
    ...Configs.flatMap(({ ConfigID, ConfigName }) =>
      use('config', 'configs', view.get('config', ConfigID) ?? view.configByName(ConfigName)),
    ),
    ...routesOf(spec)
      .flatMap(({ auth, certificate }) => [auth ?? [], certificate ?? []].flat())
      .flatMap((name) => use('route-secret', 'x-routes', view.secretByName(name))),
    ...routesOf(spec)
      .flatMap(({ errorPage }) => errorPage ?? [])
      .flatMap((name) => use('config', 'x-routes', view.configByName(name))),
  ];
}

function listNetworkNeeds(view: ClusterView, limit: Limit, { TaskTemplate }: ServiceSpec): readonly Need[] {
  const targets = (TaskTemplate.Networks ?? []).map(({ Target }) => Target);
  const shared = targets
    .flatMap((target) => (isPseudoNetwork(target) ? [] : (find(view, 'network', target) ?? [])))
    .filter(({ spec }) => !owns(limit, spec));
  const { Hostname } = TaskTemplate.ContainerSpec;
  return [
    ...(targets.includes('host') ? [{ what: 'the network host', key: 'network_mode' }] : []),
    ...shared.flatMap(({ spec }) => needGrant(limit, `network=${spec.Name}`, 'networks')),
    // The hostname is a DNS name on all networks of the task.
    ...(Hostname && shared.length > 0 ? needGrant(limit, `hostname=${Hostname}`, 'hostname') : []),
  ];
}

/**
 * Lists the needs of one mount. A volume whose name begins with the stack's prefix needs no grant:
 * a template can only add to the prefix, and nodes refuse a volume's name with a slash.
 */
function listMountNeeds(limit: Limit, mount: Mount, serviceLabels: Labels): readonly Need[] {
  const { Type, Source = '', ReadOnly, VolumeOptions } = mount;
  const { Labels = {}, NoCopy = false } = VolumeOptions ?? {};
  const labels = [
    ...needStackLabel(limit, Labels, 'volumes'),
    ...listUnfree(volumeLabelVerdicts, pickSettings(Labels)),
  ];
  const hasPrefix = ownsName(limit, Source) || /^\{\{ *\.Service\.Name *\}\}/.test(Source);
  if (Source === '' || (Type === 'volume' && hasPrefix)) return labels;
  // A source with a colon would pass for the read-only grant of another path.
  if (Source.includes(':')) return [{ what: `the mount of ${Source}`, key: 'volumes' }];
  // Even on a single mount, these labels decide on the backups and the node of the whole volume.
  // `x-one-node: false` decides nothing: it only accepts the default.
  const settings = Object.keys(pickSettings(Labels)).filter((name) => name !== oneNodeLabel.name);
  if (Type === 'volume' && readOneNode(mount, serviceLabels) === true) settings.push(oneNodeLabel.name);
  if (settings.length > 0) return settings.map((name) => ({ what: `the label ${name} on ${Source}`, key: 'volumes' }));
  // A read-only mount can still change a volume: the image's files fill an empty volume, and the
  // first mount gives the volume its labels.
  const onlyReads = ReadOnly && (Type !== 'volume' || (NoCopy && Object.keys(Labels).length === 0));
  const needs = needGrant(limit, `${Type || 'bind'}=${Source}${onlyReads ? ':ro' : ''}`, 'volumes');
  const hint = ReadOnly && !onlyReads ? ' (":ro" is enough only with nocopy, and without labels)' : '';
  return [...labels, ...needs.map((need) => ({ ...need, what: `${need.what}${hint}` }))];
}

function pickSettings(labels: Labels): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([name]) => name.startsWith('tscluster.')));
}

/**
 * Returns a need if the labels name another stack. Commands on that stack would find the container
 * or volume by this label.
 */
function needStackLabel(limit: Limit, labels: Labels | undefined, key: string): readonly Need[] {
  const stack = labels?.[stackLabel];
  return stack === undefined || hasStack(limit, stack) ? [] : [{ what: `the label ${stackLabel}=${stack}`, key }];
}

/** Lists the options in `value` that are set, and that no row allows. */
function listUnfree(rows: Verdicts, value: unknown, path = ''): readonly Need[] {
  const { verdict, key = '' } = rows.get(path) ?? {};
  if (!value || verdict === 'free' || verdict === 'judged') return [];
  if (Array.isArray(value)) return value.flatMap((item) => listUnfree(rows, item, path));
  if (isRecord(value) && verdict === undefined)
    return Object.entries(value).flatMap(([name, item]) => listUnfree(rows, item, path ? `${path}.${name}` : name));
  // Show only the keys of a map, because its values may be passwords.
  const texts = isRecord(value) ? Object.keys(value) : [typeof value === 'string' ? value : JSON.stringify(value)];
  return texts
    .filter((text) => !(verdict instanceof RegExp && verdict.test(text)))
    .map((text) => ({ what: `${path.replace(/^TaskTemplate\.(ContainerSpec\.)?/, '')}=${text}`, key }));
}

export function nameNeeds(needs: readonly Need[]): string {
  return printable([...new Set(needs.map(({ what }) => what))].join(', '));
}
