/**
 * Places a task near the files of its binds (`model/volumes/bind.ts`), and advises on them. Pure.
 */

import { listed } from '../../lib/listed.ts';
import type { Node, Task } from '../../model/objects.ts';
import { type Advice, addAdvice, markLossy, offerCommand } from '../../model/problem-text.ts';
import type { ClusterView } from '../../model/view.ts';
import type { BindHome } from '../../model/volumes/bind.ts';
import { isShuttingDown } from '../../tasks/halt.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { adviseAfterRemoval, adviseOnReturn } from '../../tasks/node-removal.ts';
import { mayRunOn } from '../../tasks/task.ts';
import { expandSource, findBindHome, findStoredHome, listDataBinds, listNeededSources } from '../../volumes/binds.ts';
import { faultyAfterFailures, groupKey, type NodeInfo } from '../node-info.ts';
import { describeRefusal } from '../refusal-text.ts';
import { refusalAt } from '../schedule.ts';
import { adviseActivation } from './offers.ts';
import { forever, type PlacementRequest, type VolumePlacement, type VolumeWait } from './placement.ts';

/** How long a task waits before it tries a node again that lacked its files. */
const retryMs = 60_000;

/** Narrows what the task's volumes have decided, `placement`, by the task's binds. */
export function placeByBinds(request: PlacementRequest, placement: VolumePlacement): VolumePlacement {
  const { view, index, now, task, consumer } = request;
  if (placement.wait !== undefined || listDataBinds(view, task, consumer.spec).length === 0) return placement;
  const home = findBindHome(view, { id: consumer.task.serviceId, spec: consumer.spec });
  if (home === undefined) return placement;
  const needed = listNeededSources(view, task);
  const returnsTo = placement.returning?.returnsTo;
  const fixed = placement.info ?? index.get(returnsTo ?? '');
  const nodes = fixed === undefined ? (placement.among ?? index.infos()) : [fixed];
  // A host that has joined again is another node of the same name.
  const isHome = ({ node }: NodeInfo) =>
    view.get('node', home.nodeId) ? node.id === home.nodeId : hostnameOf(node) === home.hostname;
  const own = nodes.find(isHome);
  const wait = (until: number) => ({ wait: waitForFiles(request, home, needed, until) });
  // The node will be ready or down soon.
  if (own !== undefined && ['unknown', 'disconnected'].includes(own.node.status.state) && !isShuttingDown(own.node))
    return { wait: { err: '', until: forever, waitsFor: { code: 'node' } } };
  const writer = own && request.isFinal && findRemovedWriter(view, task, own.node);
  if (writer) {
    const err = `waiting for task ${writer.id} of ${displayName(writer, undefined)}, which has its files, to stop`;
    return { wait: { err, until: forever, waitsFor: { code: 'writer', taskId: writer.id } } };
  }

  const fitting = nodes.filter((info) => info === fixed || refusalAt(info, task) === undefined);
  const dueAt = (info: NodeInfo) => (needed.length === 0 ? 0 : computeNextTry(home, info.node, isHome(info)));
  const open = fitting.filter((info) => dueAt(info) <= now);
  // With no files to lose, a node on which the task keeps failing is not worth staying on.
  const isSound = (info: NodeInfo) =>
    !info.isUnfit && (needed.length > 0 || info.failures(groupKey(task), now) < faultyAfterFailures);
  if (own !== undefined && open.includes(own) && isSound(own)) return { ...placement, info: own };
  if (needed.length === 0 || fitting.length === 0) return placement;
  if (open.length === 0) return wait(Math.min(...fitting.map(dueAt)));
  const among = selectUntried(home, open);
  const [only, further] = among;
  return { ...placement, among, ...(further === undefined && only && { info: only }) };
}

/**
 * Finds a task of a removed service of the same name, which may still write to the node's files.
 */
function findRemovedWriter(view: ClusterView, { serviceId, serviceName }: Task, node: Node): Task | undefined {
  return [...view.tasksOfNode(node.id)].find(
    (other) => other.serviceName === serviceName && other.serviceId !== serviceId && mayRunOn(other, node),
  );
}

/**
 * Returns when the node may get the task. After a first round, the other nodes share one attempt
 * per period, so that a large cluster does not fill the task's history.
 */
function computeNextTry({ rejections = [], nodeId }: BindHome, node: Node, isHome: boolean): number {
  const last = rejections.find((one) => one.nodeId === node.id);
  // A node that has been away may have mounted the files since.
  if (last === undefined || node.status.since > last.at) return 0;
  return (isHome ? last : (rejections.findLast((one) => one.nodeId !== nodeId) ?? last)).at + retryMs;
}

/** Selects the nodes that have not rejected the task, or else the one that did so longest ago. */
function selectUntried({ rejections = [] }: BindHome, open: readonly NodeInfo[]): readonly NodeInfo[] {
  const rank = ({ node }: NodeInfo) => rejections.findIndex(({ nodeId }) => nodeId === node.id);
  const first = Math.min(...open.map(rank));
  return open.filter((info) => rank(info) === first);
}

function waitForFiles(
  { index, task }: PlacementRequest,
  home: BindHome,
  needed: readonly string[],
  until: number,
): VolumeWait {
  const info = index.get(home.nodeId);
  const refusal = info && refusalAt(info, task);
  const isRejected = home.rejections?.some(({ nodeId }) => nodeId === home.nodeId) === true;
  const ofFitting = isRejected ? 'but they are missing there now' : 'but its volume is on another node';
  const why = info === undefined ? 'it was removed' : refusal ? describeRefusal(task, info.node, refusal) : ofFitting;
  const err = `waiting for its files in ${showPaths(task, needed, info?.node)}, which were on node ${home.hostname} (${why})`;
  return { err, until, waitsFor: { code: 'node', nodeId: home.nodeId, isForBinds: true } };
}

function showPaths(task: Task, sources: readonly string[], node: Node | undefined): string {
  return listed(sources.map((source) => (node && expandSource(source, { ...task, nodeId: node.id }, node)) ?? source));
}

/** Lists the ways to the files of a task that waits for them, and last the way without them. */
export function adviseOnBinds(view: ClusterView, task: Task): readonly Advice[] {
  const home = findStoredHome(view, task.serviceName);
  if (home === undefined) return [];
  const node = view.get('node', home.nodeId);
  const isDown = node?.status.state === 'down';
  return [
    ...(node === undefined ? adviseAfterRemoval(view, home.hostname) : isDown ? adviseOnReturn(view, node) : []),
    ...(node === undefined || isDown ? [] : adviseActivation(view, node)),
    ...offerEmptyStart(task),
  ];
}

function offerEmptyStart(task: Task): readonly Advice[] {
  const command = `tscluster task move --without-data ${displayName(task, undefined)}`;
  return [
    'the nodes are tried again by themselves, so it also starts once you have mounted or copied the files on one',
    markLossy(offerCommand('to start it without them instead', command)),
  ];
}

/** Warns that the task leaves files in its binds, if it has to leave its node. */
export function warnOfBinds(view: ClusterView, task: Task): readonly string[] {
  const needed = listNeededSources(view, task);
  if (needed.length === 0) return [];
  const summary = `${displayName(task, undefined)} has files in ${showPaths(task, needed, view.get('node', task.nodeId))}, which do not move: unless another node has files there too, it will wait`;
  return [addAdvice(summary, offerEmptyStart(task).slice(1)).text];
}
