/** Which containers `docker ps` lists. */

import { imageNameOf } from '../../images/needed.ts';
import type { Clock } from '../../lib/clock.ts';
import { invalid } from '../../lib/errors.ts';
import { lookup } from '../../model/lookup.ts';
import type { StoredImage } from '../../model/messages/image.ts';
import { hasIngressPorts } from '../../model/networks/network.ts';
import type { Task } from '../../model/objects.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import type { ClusterView } from '../../model/view.ts';
import { containerId } from '../../tasks/container-id.ts';
import { containerLabels, taskName } from '../../tasks/name.ts';
import { hasContainer, isTombstone } from '../../tasks/task.ts';
import type { Filters } from '../filters.ts';
import { hasImageId } from '../images/select.ts';
import { ingressNetwork } from '../networks/convert.ts';
import { patternMatcher } from '../patterns.ts';
import { healthOf, networkMode, networksOf, portsOf, stateOf } from './convert.ts';
import { findContainer } from './find.ts';

/** Docker's filter keys, and our own `node`. */
export const filterKeys = new Set([
  ...['ancestor', 'annotation', 'before', 'exited', 'expose', 'health', 'id', 'is-task', 'isolation', 'label'],
  ...['name', 'network', 'node', 'publish', 'since', 'status', 'volume'],
]);
const states = ['created', 'restarting', 'running', 'removing', 'paused', 'exited', 'dead'];
const healths = ['starting', 'healthy', 'unhealthy', 'none'];

type Matcher = (task: Task) => boolean;

/** Lists the tasks that have a container, newest first. */
export function allContainers(view: ClusterView): readonly Task[] {
  return [...view.list('task')].filter((task) => hasContainer(task) && !isTombstone(task)).reverse();
}

interface Selection {
  readonly filters: Filters;
  /** Whether containers that have ended are selected too. */
  readonly all: boolean;
  /** The images on the nodes. They give the id of an image that a spec names by tag only. */
  readonly images: readonly StoredImage[];
  readonly clock: Clock;
}

/**
 * Lists the containers that match the filters, newest first. Errors: `invalid` for a filter's
 * value, `not_found` for an object that a filter names.
 */
export function selectContainers(view: ClusterView, { filters, all, images, clock }: Selection): readonly Task[] {
  const matchers = [
    stateMatcher(filters, all),
    nameMatcher(filters, clock),
    placeMatcher(view, filters),
    portMatcher(view, filters),
    imageMatcher(filters, images),
    (task: Task) => matchesSpec(task, filters),
  ];
  return between(view, filters).filter((task) => matchers.every((matches) => matches(task)));
}

/**
 * Lists the containers that were created after the container `since` and before the container
 * `before`, newest first.
 */
function between(view: ClusterView, filters: Filters): readonly Task[] {
  const tasks = [...view.list('task')].reverse();
  const places = (key: string) => filters.get(key).map((name) => tasks.indexOf(findContainer(view, name)));
  const [older, newer] = [places('since'), places('before')];
  const isBetween = (at: number) => older.every((place) => at < place) && newer.every((place) => at > place);
  return tasks.filter((task, at) => isBetween(at) && hasContainer(task) && !isTombstone(task));
}

function stateMatcher(filters: Filters, all: boolean): Matcher {
  filters.check('status', (state) => states.includes(state));
  filters.check('health', (health) => healths.includes(health));
  filters.check('exited', (code) => /^[+-]?\d+$/.test(code));
  const withEnded = all || filters.has('status') || filters.has('exited');
  const wantsTasks = filters.flag('is-task') ?? true;
  return (task) =>
    wantsTasks &&
    (withEnded || stateOf(task) === 'running') &&
    filters.exact('status', stateOf(task)) &&
    filters.exact('health', healthOf(task) ?? 'none') &&
    filters.any('exited', (code) => stateOf(task) === 'exited' && task.status.container?.exitCode === Number(code));
}

function nameMatcher(filters: Filters, clock: Clock): Matcher {
  const isNamed = patternMatcher(filters.get('name'), clock);
  return (task) =>
    filters.any('id', (id) => containerId(task.id).startsWith(id) || task.id.startsWith(id)) &&
    (isNamed(taskName(task)) || isNamed(`/${taskName(task)}`));
}

function placeMatcher(view: ClusterView, filters: Filters): Matcher {
  const nodes = new Set(filters.get('node').map((name) => lookup(view, 'node', name).id));
  const isOn = (task: Task, network: string) =>
    Object.entries(networksOf(view, task)).some(
      ([name, one]) => name === network || one.NetworkID.startsWith(network),
    ) ||
    (network !== 'default' && network === networkMode(task)) ||
    (network === ingressNetwork && hasIngressPorts(task.endpoint));
  return (task) => (nodes.size === 0 || nodes.has(task.nodeId)) && filters.any('network', (name) => isOn(task, name));
}

/**
 * Builds the matcher for the filters `publish` and `expose`. As in Docker, a container needs to
 * match only one of the two.
 */
function portMatcher(view: ClusterView, filters: Filters): Matcher {
  const rangesOf = (key: string) => filters.get(key).map((text) => portRange(key, text));
  const [published, exposed] = [rangesOf('publish'), rangesOf('expose')];
  if (published.length + exposed.length === 0) return () => true;
  return (task) =>
    portsOf(view, task).some(
      ({ PublishedPort = 0, TargetPort, Protocol }) =>
        published.some((has) => has(PublishedPort, Protocol || 'tcp')) ||
        exposed.some((has) => has(TargetPort, Protocol || 'tcp')),
    );
}

function portRange(key: string, text: string): (port: number, protocol: string) => boolean {
  const [, first, last = first, wanted] = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/([a-z]*))?$/.exec(text.toLowerCase()) ?? [];
  if (!(Number(first) <= Number(last) && Number(last) <= 65_535)) {
    throw invalid(`invalid filter '${key}=${text}': give a port or a range, such as 80 or 8000-8080/udp`);
  }
  return (port, protocol) => port >= Number(first) && port <= Number(last) && protocol === (wanted || 'tcp');
}

/**
 * Builds the matcher for the filter `ancestor`. A name without tag and digest matches every image
 * of that repository.
 */
function imageMatcher(filters: Filters, images: readonly StoredImage[]): Matcher {
  const digests = new Map(images.map(({ name, digest }) => [name, digest]));
  return ({ spec }) =>
    filters.any('ancestor', (text) => {
      const { repository, tag, digest = digests.get(imageNameOf(spec)) } = shownImageName(spec.ContainerSpec.Image);
      if (hasImageId(digest ?? '', text)) return true;
      const wanted = shownImageName(text);
      if (wanted.repository !== repository) return false;
      if (wanted.digest !== undefined) return wanted.digest === digest;
      return wanted.tag === tag || !text.endsWith(`:${wanted.tag}`);
    });
}

function matchesSpec(task: Task, filters: Filters): boolean {
  const { Mounts = [] } = task.spec.ContainerSpec;
  return (
    filters.labels('label', containerLabels(task)) &&
    filters.labels('annotation', {}) && // a service cannot give its containers annotations
    filters.exact('isolation', 'default') && // the other modes exist only on Windows
    filters.any('volume', (name) => Mounts.some(({ Source, Target }) => name === Source || name === Target))
  );
}
