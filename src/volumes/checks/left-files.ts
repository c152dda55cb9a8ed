/** Decides from the nodes' answers whether a place that a write leaves has files. Pure. */

import { defined, nonEmpty } from '../../lib/defined.ts';
import { shellArgument } from '../../lib/text.ts';
import type { NodeReply, VolumeQuestion } from '../../model/messages/node-request.ts';
import { type LeftData, unknownPath } from '../../model/messages/plan-findings.ts';
import type { Node } from '../../model/objects.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { Mount } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { isDataMount } from '../../model/volumes/data.ts';
import { findMountOver, isWithin } from '../../model/volumes/database-servers.ts';
import type { RemovedService } from '../../model/volumes/removed.ts';
import { type CopyMark, importUser, isNamedVolume, type VolumeFacts } from '../../model/volumes/volume.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { expandForService, isDefined } from '../../tasks/mounts.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { isGlobal } from '../../tasks/slot.ts';
import { expandSource, findStoredHome, listRunningTasks } from '../binds.ts';
import { getCopy, listCopies } from '../claims.ts';
import { findDefinition, isRemote } from '../definitions.ts';
import { listActiveMoves } from '../moves.ts';
import { compileSource, type LeftPlace } from './left-data.ts';

/** Returns a node's answer. Unknown: the node is silent, or has not been asked yet. */
export type Look = (nodeId: string, question: VolumeQuestion) => NodeReply | 'unknown';

/** The cluster as the writer may know it. */
export interface Sight {
  readonly view: ClusterView;
  readonly look: Look;
  readonly removed: readonly RemovedService[];
  readonly seesVolume: (name: string) => boolean;
}

/** A volume or path of one node. */
interface Site {
  readonly node: Node;
  /** Without templates. */
  readonly source: string;
  readonly slot: number;
}

interface Contents {
  /** Undefined: the node does not say. */
  readonly hasFiles: boolean | undefined;
  /** Absent: the site is a bind, or its node has shown no such volume. */
  readonly facts?: VolumeFacts;
}

/**
 * Returns the finding, unless the place is empty or the user has filled the new one. A silent node
 * may have files. This calls `look` for every site even while answers are missing, so that one
 * round of questions to the nodes brings them all.
 */
export function findLeftFiles(sight: Sight, place: LeftPlace): LeftData | undefined {
  const { former, spec, current, path, next, movedFrom, filledBy } = place;
  const folder = readFolder(current, place.isCovered ? path : current.Target);
  const holders = listSites(sight, place)
    .map((site) => ({ ...site, ...readContents(sight, current, site, folder), ...inspectNext(sight, place, site) }))
    .filter(({ hasFiles, isFilled }) => hasFiles !== false && !isFilled);
  const [first] = holders;
  if (first === undefined) return undefined;
  const isSilent = holders.every(({ hasFiles }) => hasFiles === undefined);
  // If two nodes have files under one name, no command is advised: an import takes only one copy.
  const isCopyable = !isSilent && new Set(holders.map(({ source }) => source)).size === holders.length;
  const finding = {
    ...{ service: spec.Name, current, path },
    ...defined({ next, movedFrom, filledBy, writer: former.id && former.spec.Name }),
    ...nonEmpty({
      silent: isSilent ? [...new Set(holders.map(({ node }) => hostnameOf(node)))] : [],
      copies: isCopyable && holders.every(({ copy }) => copy) ? holders.flatMap(({ copy }) => copy ?? []) : [],
    }),
  };
  return current.Target === unknownPath ? completeFormer(sight, place, finding, first) : finding;
}

/** Adds what only its node knows of a service without a record: a volume's labels and target. */
function completeFormer(
  sight: Sight,
  { spec }: LeftPlace,
  left: LeftData,
  site: Site & Contents,
): LeftData | undefined {
  const { facts, node, source } = site;
  const stack = facts === undefined ? getCopy(sight.view, node, source).reported?.stack : facts.labels[stackLabel];
  // A service of another stack may have had the same name.
  if (stack && stack !== spec.Labels[stackLabel]) return undefined;
  const target = facts?.usedBy.startsWith(`${spec.Name}.`) ? facts.target : undefined;
  const Labels = facts?.labels ?? { [stackLabel]: spec.Labels[stackLabel] ?? '' };
  const current = { ...left.current, Target: target ?? left.path, VolumeOptions: { Labels } };
  if (target === undefined) return { ...left, current };
  const { next: assumed, copies: _, ...rest } = left;
  const next = findMountOver(spec.TaskTemplate.ContainerSpec.Mounts ?? [], target);
  if (next === assumed) return { ...left, current, path: target };
  // The service has gone on with this other volume before it was removed.
  const hasGoneOn = next !== undefined && isDataMount(next) && listCopies(sight.view, next.Source ?? '').length > 0;
  return hasGoneOn ? undefined : { ...rest, current, path: target, ...defined({ next }) };
}

/** Lists where the files of the place may be: with the service's tasks, and in reported copies. */
function listSites({ view, seesVolume }: Sight, { former, current, slot }: LeftPlace): readonly Site[] {
  const { Type, Source = '' } = current;
  const source = expandForService(Source, { id: former.id ?? '', spec: former.spec });
  const ownSlot = typeof slot === 'number' ? slot : 1;
  const nodes = [...view.list('node')];
  const sites: Site[] = [];
  for (const task of view.tasksOfService(former.id ?? '')) {
    const node = view.get('node', task.nodeId);
    const hasMount = task.spec.ContainerSpec.Mounts?.some((one) => one.Source === Source) === true;
    const own = node && hasMount ? expandSource(Source, task, node) : undefined;
    if (node !== undefined && own !== undefined) sites.push({ node, source: own, slot: task.slot || 1 });
  }
  const home = Type === 'bind' ? findStoredHome(view, former.spec.Name) : undefined;
  const homeNode = home?.filled.includes(Source) ? view.get('node', home.nodeId) : undefined;
  if (homeNode !== undefined) sites.push(locate(homeNode, Source, former, ownSlot));
  const pattern = compileSource(source);
  for (const node of Type === 'volume' ? nodes : []) {
    const names = [...(node.volumes ?? []).map(({ name }) => name), ...(node.claims ?? []).map(({ volume }) => volume)];
    for (const name of names) {
      const match = pattern.exec(name);
      const isKnown = (name === source && current.Target !== unknownPath) || seesVolume(name);
      if (match && isKnown) sites.push({ node, source: name, slot: Number(match[1] ?? ownSlot) });
    }
  }
  if (sites.length > 0 || isLocalMount(view, current))
    return [...new Map(sites.map((site) => [`${site.node.id} ${site.source}`, site])).values()];
  // No task is left, as after scaling to none, and nodes report neither binds nor shares.
  return nodes.filter(isReady).map((node) => locate(node, Source, former, ownSlot));
}

/** Says what a source with templates means for one slot of the service on a node. */
function locate(node: Node, source: string, { id = '', spec }: LeftPlace['former'], slot: number): Site {
  const task = { ...imaginedTask({ id, spec }, slot), nodeId: node.id };
  return { node, slot, source: expandSource(source, task, node) ?? source };
}

export function isReady({ status }: Node): boolean {
  return status.state === 'ready';
}

function isLocalMount(view: ClusterView, mount: Mount): boolean {
  return isNamedVolume(mount) && !isDefined(mount) && !isRemote(findDefinition(view, mount.Source));
}

/** Returns the folder of the mount's source to which a path of the container leads. */
function readFolder({ Target, VolumeOptions }: Mount, path: string): string {
  const split = (text = '') => text.split('/').filter((name) => name !== '' && name !== '.');
  return [...split(VolumeOptions?.Subpath), ...split(path).slice(split(Target).length)].join('/');
}

function readContents({ view, look }: Sight, { Type }: Mount, { node, source }: Site, folder: string): Contents {
  // A subpath may have templates too. The whole source then answers for it.
  const part = { folder: folder.includes('{{') ? '' : folder };
  if (Type === 'bind') {
    const reply = look(node.id, { kind: 'findFiles', path: source, ...part });
    return { hasFiles: reply === 'unknown' ? undefined : reply.hasFiles };
  }
  const { claim, reported } = getCopy(view, node, source);
  if (claim?.state === 'missing') return { hasFiles: false };
  const reply = look(node.id, { kind: 'listVolumes', withSizes: false, name: source, ...part });
  const volumes = reply === 'unknown' ? undefined : reply.volumes;
  // No task can use a marked copy. But during its move, an old one may have the only files.
  const counts = (mark: CopyMark | undefined): boolean =>
    mark === undefined || (mark.state === 'old' && listActiveMoves(view).some(({ id }) => id === mark.moveId));
  if (volumes === undefined) return { hasFiles: counts(reported?.mark) ? undefined : false };
  const facts = volumes.find(({ name, mark }) => name === source && counts(mark));
  return { hasFiles: facts !== undefined && facts.isEmpty !== true, ...defined({ facts }) };
}

interface NextPlace {
  /** The user has put files where the service would look for those of the site. */
  readonly isFilled?: boolean;
  /** The command that would do so. */
  readonly copy?: string;
}

function inspectNext(sight: Sight, place: LeftPlace, site: Site): NextPlace {
  const { spec, current, next, path, movedFrom } = place;
  // The printed commands import the inner mount's files, in place of those that the volume had.
  if (place.replacesInner) return { isFilled: readContents(sight, current, site, '').facts?.usedBy === importUser };
  // A new image that is the cause may have its own `VOLUME` there, which hides the mount above it.
  if (!next?.Source || next.Source === current.Source || place.filledBy !== undefined) return {};
  const own = locate(site.node, next.Source, { spec }, site.slot);
  const folder = readFolder(next, path);
  if (next.Type === 'bind') {
    // A bind does not draw its task to a node, so the files must be where the old ones are. Those
    // of a folder above or below the old one may be the old files themselves.
    const [old, fresh] = [`${site.source}/${readFolder(current, movedFrom ?? path)}`, `${own.source}/${folder}`];
    const isNested = current.Type === 'bind' && (isWithin(old, fresh) || isWithin(fresh, old));
    return { isFilled: !isNested && readContents(sight, next, own, folder).hasFiles === true };
  }
  const others = isGlobal({ spec }) ? [] : listCopies(sight.view, own.source).map(({ node }) => node);
  const copies = [site.node, ...others].map((node) => readContents(sight, next, { ...own, node }, folder));
  if (copies.some(({ hasFiles, facts }) => hasFiles && facts?.usedBy === importUser)) return { isFilled: true };
  const exists = copies.some(({ facts }) => facts !== undefined);
  // A copy must bring the files to the same path, and may replace no others.
  const isFree = copies.every(({ hasFiles }) => hasFiles === false) && (!exists || folder === '');
  if (!isFree || movedFrom !== undefined || !isLocalMount(sight.view, next)) return {};
  const flags = [`--node ${hostnameOf(site.node)}`, ...(exists ? ['--replace'] : [])];
  const reading = formatReading(sight.view, place, site, folder);
  if (reading === undefined) return {};
  const where = reading.startsWith('tar ') ? `  # as root on ${hostnameOf(site.node)}` : '';
  return { copy: `${reading} | tscluster volume import ${[...flags, own.source].join(' ')}${where}` };
}

/**
 * Formats the command that prints the site's files as an archive, with the wanted ones in `folder`.
 */
function formatReading(view: ClusterView, place: LeftPlace, { source }: Site, folder: string): string | undefined {
  const { former, current, path, isCovered } = place;
  if (isCovered) {
    // Only a running task can give a part of its volume, since an export has all of it.
    const isOnlyTask = listRunningTasks(view, former.id ?? '').length === 1;
    return isOnlyTask && folder === '' ? `tscluster cp ${shellArgument(`${former.spec.Name}:${path}/.`)} -` : undefined;
  }
  if ((current.Target === unknownPath ? '' : readFolder(current, path)) !== folder) return undefined;
  if (current.Type === 'bind') return `tar --numeric-owner -C ${shellArgument(source)} -cf - .`;
  return isLocalMount(view, current) ? `tscluster volume export ${source}` : undefined;
}
