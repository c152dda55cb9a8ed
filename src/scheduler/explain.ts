/**
 * Explains the state of a service and its tasks. It needs only the store, so any manager can
 * answer. It scans all nodes and tasks: do not call it from a control loop. Pure.
 */

import { defined } from '../lib/defined.ts';
import { plural } from '../lib/text.ts';
import { isBetweenRuns } from '../model/job.ts';
import type { NodeFit, ServiceExplanation, TaskExplanation } from '../model/messages/explain.ts';
import { encryptionOf, needsAllocation, networksOf } from '../model/network.ts';
import type { Node, Service, Task } from '../model/objects.ts';
import { ownLabels } from '../model/service-labels.ts';
import { isStopped } from '../model/stopped.ts';
import { isTerminal, stateName, TaskState } from '../model/task-state.ts';
import { constraintsMatch } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import { imageOriginOf } from '../tasks/cluster-images.ts';
import { countTasks } from '../tasks/count.ts';
import { dataNotes } from '../tasks/data-notes.ts';
import { preferredFolder } from '../tasks/home.ts';
import { imaginedTask } from '../tasks/imagined.ts';
import { holdOf } from '../tasks/migration.ts';
import { displayName, hostnameOf } from '../tasks/name.ts';
import { hasNeighbours } from '../tasks/neighbours.ts';
import { outputField } from '../tasks/output.ts';
import { restartPolicyOf } from '../tasks/restarts.ts';
import { currentTask, isGlobal, slotOf, slotsOf, tasksInSlot } from '../tasks/slot.ts';
import { isOnNode, isPending, isRunningOn, isWanted } from '../tasks/task.ts';
import { userOf } from '../tasks/volume-users.ts';
import { ClusterIndex } from './cluster-index.ts';
import type { FitContext } from './node-fit.ts';
import { nodeFitOf, nodeFits } from './node-fit.ts';
import { groupKey, isReady } from './node-info.ts';
import { wayHome } from './volume-affinity.ts';
import { whyThere } from './why-there.ts';

/** The most tasks in one answer. Running tasks are omitted first. */
const tasksMax = 200;
/** The most spec versions whose first pending task gets a per-node explanation. */
const fitsMax = 10;
/** The most nodes listed as having no task of a global service. */
const nodesMax = 200;

export function explainService(view: ClusterView, service: Service, now: number): ServiceExplanation {
  const index = ClusterIndex.of(view.list('node'), view.list('task'), now);
  const current = currentTasks(view, service);
  const troubled = current.filter((task) => !isFine(view, task));
  const fine = current.filter((task) => isFine(view, task));
  const shown = [...troubled, ...fine].slice(0, tasksMax);
  const failed = lastFailure(view, service);
  const explained = new Set<string>();
  const tasks = shown.map((task) => {
    const isFirst = isPending(task) && !explained.has(groupKey(task)) && explained.size < fitsMax;
    if (isFirst) explained.add(groupKey(task));
    return explain(task, { view, index, now, withNodes: isFirst || task.pinned === true, withOutput: task === failed });
  });
  const { running, desired, completed } = countTasks(view, service);
  return {
    ID: service.id,
    Name: service.spec.Name,
    Mode: modeOf(service),
    Running: running,
    Desired: desired,
    Completed: completed,
    Findings: findings(view, service, { current, troubled, desired }),
    Tasks: tasks,
    More: current.length - shown.length,
    ...(failed === undefined || shown.includes(failed)
      ? {}
      : { LastFailure: explain(failed, { view, index, now, withNodes: false, withOutput: true }) }),
    ...(isGlobal(service) ? emptyNodes(service, current, { view, index, now }) : {}),
  };
}

/** Nodes without a task of a global service; those that its constraints rule out come last. */
function emptyNodes(
  service: Service,
  current: readonly Task[],
  context: FitContext,
): Pick<ServiceExplanation, 'Nodes' | 'MoreNodes'> {
  const taken = new Set(current.filter(isWanted).map((task) => task.nodeId));
  const isMeant = ({ Filter }: NodeFit) => Number(Filter !== 'constraint');
  const empty = nodeFits(asTask(service, context), context)
    .filter(({ NodeID }) => !taken.has(NodeID))
    .sort((one, other) => isMeant(other) - isMeant(one));
  if (empty.length === 0) return {};
  const more = empty.length - nodesMax;
  return { Nodes: empty.slice(0, nodesMax), ...(more > 0 ? { MoreNodes: more } : {}) };
}

/** A hypothetical new task of the service, to run the filters on. */
function asTask(service: Service, { view }: FitContext): Task {
  const { spec, specVersion } = service;
  return {
    ...imaginedTask(service, 0),
    specVersion,
    ...imageOriginOf(spec.TaskTemplate, view),
    ...encryptionOf(spec.TaskTemplate, view),
  };
}

function lastFailure(view: ClusterView, service: Service): Task | undefined {
  const failed = [...view.tasksOfService(service.id)].filter(({ status }) => status.state === TaskState.failed);
  return failed.sort((a, b) => (a.endedAt ?? 0) - (b.endedAt ?? 0)).at(-1);
}

export function explainTask(view: ClusterView, task: Task, now: number): TaskExplanation {
  const index = ClusterIndex.of(view.list('node'), view.list('task'), now);
  return explain(task, { view, index, now, withNodes: true, withOutput: true });
}

interface Context {
  readonly view: ClusterView;
  readonly index: ClusterIndex;
  readonly now: number;
  readonly withNodes: boolean;
  readonly withOutput: boolean;
}

function explain(task: Task, context: Context): TaskExplanation {
  const { view } = context;
  const node = view.get('node', task.nodeId);
  const { text, until } = waitsFor(task, node, context);
  const user = isOnNode(task) ? userOf(view, task) : undefined;
  const home = user && preferredFolder(view, user);
  const here = home !== undefined && home.node === node ? `its volume "${home.volume}" is here; ` : '';
  const data = task.dataWarning === undefined ? here : `${task.dataWarning}; `;
  return {
    ID: task.id,
    Name: displayName(task, node),
    State: stateName(task.status.state),
    DesiredState: stateName(task.desired),
    ...(context.withOutput ? outputField(task.output) : {}),
    Since: task.status.timestamp,
    NodeID: task.nodeId,
    Hostname: node === undefined ? '' : hostnameOf(node),
    WaitsFor: text,
    ...defined({ Until: until }),
    ...(isOnNode(task) ? { Placement: `${data}${whyThere(task, context)}` } : {}),
    ...(context.withNodes && isPending(task) ? { Nodes: nodesFor(task, context) } : {}),
  };
}

function nodesFor(task: Task, context: Context) {
  const { info, wait } = wayHome(task, { ...context, spec: context.view.get('service', task.serviceId)?.spec });
  // Other nodes do not help a task that waits for its data.
  const only = task.pinned === true ? task.nodeId : wait && (info?.node.id ?? wait.waitsFor.nodeId);
  if (only === undefined) return nodeFits(task, context);
  return [nodeFitOf(only, task, context)].filter((one) => one !== undefined);
}

interface Wait {
  readonly text: string;
  readonly until?: number;
}

function waitsFor(task: Task, node: Node | undefined, { view, index, now }: Context): Wait {
  const { state, err } = task.status;
  if (isTerminal(state)) return { text: ended(task) };
  if (!isWanted(task)) return { text: 'its container to stop' };
  if (state === TaskState.new) return { text: `its addresses: ${err || 'they are being allocated'}` };
  if (state < TaskState.assigned) {
    const { until } = wayHome(task, { view, index, now, spec: view.get('service', task.serviceId)?.spec }).wait ?? {};
    const text = `a node: ${err || 'it is being scheduled'}`;
    return until === undefined || until === Number.POSITIVE_INFINITY ? { text } : { text, until };
  }
  if (node === undefined) return { text: 'nothing: its node was removed' };
  const host = hostnameOf(node);
  if (node.status.state === 'down') return lost(task, node, view, now);
  if (task.status.halted === true) return { text: `node ${host} to start it again: it was ${err}` };
  if (node.status.state !== 'ready' && state < TaskState.running)
    return { text: `node ${host}, which is ${node.status.state}` };
  if (state < TaskState.ready) return { text: preparing(task, host) };
  if (task.desired === TaskState.ready) return held(task, view, now);
  if (state === TaskState.ready) return { text: `the agent on ${host} to start it` };
  if (state === TaskState.starting) return { text: err || 'its container to start, or to be found healthy' };
  return { text: '' };
}

/** Explains a task whose node is down. */
function lost(task: Task, node: Node, view: ClusterView, now: number): Wait {
  const replacedAt =
    node.status.since + (ownLabels.failoverDelay.read(view.get('service', task.serviceId)?.spec.Labels) ?? 0);
  if (task.pinned !== true && replacedAt > now) {
    return { text: `node ${hostnameOf(node)} to come back, or else to be replaced`, until: replacedAt };
  }
  return { text: `node ${hostnameOf(node)} to come back: whether it still runs there is unknown` };
}

function preparing(task: Task, host: string): string {
  if (task.status.state === TaskState.assigned) return `the agent on ${host} to accept it`;
  return `the agent on ${host} to prepare its image and container${task.status.err === '' ? '' : `: ${task.status.err}`}`;
}

/** Explains a task that is prepared but may not start yet. */
function held(task: Task, view: ClusterView, now: number): Wait {
  if (task.notBefore !== undefined && task.notBefore > now) {
    const failures = task.failures ?? 0;
    const loop = failures > 1 ? ` (${failures} failures in a row)` : '';
    return { text: `the end of its restart delay${loop}`, until: task.notBefore };
  }
  const old = tasksInSlot(view, task.serviceId, slotOf(task)).find((other) => other.id !== task.id && isOnNode(other));
  return { text: old === undefined ? 'its turn to be started' : `task ${old.id}, which it replaces, to stop` };
}

function ended(task: Task): string {
  const { state, err, message } = task.status;
  if (state === TaskState.complete) return 'nothing: it completed';
  const why = err || message;
  const given = state !== TaskState.shutdown && isWanted(task) ? ', to be replaced' : '';
  return `nothing: it was ${stateName(state)}${given}${why === '' ? '' : `: ${why}`}`.replace('was failed', 'failed');
}

/** One task for each slot. */
function currentTasks(view: ClusterView, service: Service): readonly Task[] {
  const own = [...view.tasksOfService(service.id)].filter((task) => task.jobIteration === service.jobStatus?.iteration);
  return slotsOf(own, (id) => view.get('node', id)).flatMap(({ tasks }) => currentTask(tasks) ?? []);
}

function isFine(view: ClusterView, task: Task): boolean {
  if (task.status.state === TaskState.complete) return task.jobIteration !== undefined;
  return isRunningOn(task, view.get('node', task.nodeId));
}

function modeOf({ spec: { Mode } }: Service): string {
  if (Mode.Global !== undefined) return 'global';
  if (Mode.ReplicatedJob !== undefined) return 'replicated job';
  return Mode.GlobalJob === undefined ? 'replicated' : 'global job';
}

interface Facts {
  readonly current: readonly Task[];
  readonly troubled: readonly Task[];
  readonly desired: number;
}

function findings(view: ClusterView, service: Service, { current, troubled, desired }: Facts): readonly string[] {
  if (isStopped(service)) return [`it is stopped until "tscluster service start ${service.spec.Name}"`];
  const hold = holdOf(view, service);
  const found = hold === undefined ? [] : [`its new tasks wait: ${hold.text}`];
  const { updateStatus } = service;
  if (updateStatus !== undefined && !updateStatus.state.endsWith('completed')) {
    found.push(`update ${updateStatus.state}: ${updateStatus.message}`);
  }
  const givenUp = troubled.filter(
    (task) => isTerminal(task.status.state) && !isWanted(task) && !isOnIneligibleNode(task, service, view),
  );
  if (givenUp.length > 0) found.push(givenUpText(service, givenUp));
  const looping = troubled.filter((task) => (task.failures ?? 0) > 1 && isWanted(task));
  if (looping.length > 0) {
    const wait = looping.length === 1 ? 'waits' : 'wait';
    found.push(`${plural(looping.length, 'task')} failed several times in a row and ${wait} longer each time`);
  }
  const lost = current.filter((task) => isWanted(task) && view.get('node', task.nodeId)?.status.state === 'down');
  if (lost.length > 0) found.push(`${plural(lost.length, 'task')} on nodes that are down`);
  const moved = current.filter((task) => task.dataWarning !== undefined).slice(0, tasksMax);
  found.push(...moved.map((task) => `${displayName(task, undefined)} ${task.dataWarning}`));
  const { waits, copies } = dataNotes(view, service);
  found.push(...waits, ...copies);
  if (service.endpointError !== undefined) found.push(`some addresses or ports are missing: ${service.endpointError}`);
  if (current.length === 0 && desired > 0) found.push('no task has been created yet: is there a leader?');
  if (current.length === 0 && isGlobal(service) && !isBetweenRuns(service)) {
    found.push('no node is ready, active and within the constraints');
  }
  return [...found, ...networkFindings(view, service)];
}

/** Whether this is a global task whose node is no longer eligible. */
function isOnIneligibleNode(task: Task, { spec }: Service, view: ClusterView): boolean {
  if (task.pinned !== true) return false;
  if (!hasNeighbours(view, spec, task.nodeId)) return true;
  const node = view.get('node', task.nodeId);
  return node === undefined || !isReady(node) || !constraintsMatch(spec.TaskTemplate.Placement?.Constraints, node);
}

const networkFindingsMax = 20;

/** Allocation errors of the service's networks, and related network problems reported by nodes. */
function networkFindings(view: ClusterView, service: Service): readonly string[] {
  const ids = networksOf(service.spec.TaskTemplate);
  const found = ids.flatMap((id) => {
    const network = view.get('network', id);
    return network?.allocationError === undefined ? [] : [`network ${network.spec.Name}: ${network.allocationError}`];
  });
  const isExposed = needsAllocation(service.spec.TaskTemplate, service.spec.EndpointSpec);
  for (const node of view.list('node')) {
    for (const { serviceId, networkId, message } of node.networkProblems ?? []) {
      const ofNode = serviceId === undefined && networkId === undefined && isExposed;
      const ofNetwork = serviceId === undefined && networkId !== undefined && ids.includes(networkId);
      if (serviceId === service.id || ofNetwork || ofNode) found.push(`node ${hostnameOf(node)}: ${message}`);
    }
  }
  const [shown, more] = [found.slice(0, networkFindingsMax), found.length - networkFindingsMax];
  return more > 0 ? [...shown, `and ${more} more of this kind`] : shown;
}

function givenUpText({ spec }: Service, tasks: readonly Task[]): string {
  const { condition, maxAttempts } = restartPolicyOf({ spec: spec.TaskTemplate, serviceLabels: spec.Labels });
  const why = maxAttempts > 0 && condition !== 'none' ? `${condition}, at most ${maxAttempts} attempts` : condition;
  return `${plural(tasks.length, 'slot')} not restarted, as the restart policy says (${why})`;
}
