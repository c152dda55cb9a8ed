/**
 * The dispatcher's part in the cluster's networks. It sends every node the records that it needs,
 * in full when it registers and then what changed. It receives each node's acknowledgements and
 * problems. It delays the stop of a task while nodes route to it. A node gets its networks before
 * the tasks on them. Nothing here outlives the leader.
 */

import type { Cancel, Clock } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import type { Pace } from '../../../lib/pace.ts';
import { boundedProblems } from '../../../model/messages/assignment.ts';
import type { TunnelReport } from '../../../model/networks/data-path.ts';
import type { NetworkSet } from '../../../model/networks/network.ts';
import type { NetworkProblem, Node, Task } from '../../../model/objects.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import type { ChangeEvent, ClusterView } from '../../../model/view.ts';
import { isHalting } from '../../../tasks/halt.ts';
import { isOnNode, isWanted } from '../../../tasks/task.ts';
import { usesReplacedCopy } from '../../../volumes/given-up.ts';
import type { NetworkAck } from '../session.ts';
import { NetworkFeed } from './feed.ts';
import { OpenRequests } from './open-requests.ts';
import { Outbox } from './outbox.ts';
import { type DelayStart, StopGate, withdrawalLimitMs } from './stop-gate.ts';

export interface NetworksOptions {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly send: (nodeId: string, set: NetworkSet) => void;
  readonly writeReport: (nodeId: string, report: Report) => void;
  /** Called when the task's stop may be sent to its node. */
  readonly released: (taskId: string, nodeId: string) => void;
}

/**
 * What a node reports of its network. Both fields are written together, because a trial of the data
 * path is judged by both.
 */
interface Report {
  readonly networkProblems: readonly NetworkProblem[];
  readonly tunnel?: TunnelReport;
}

/**
 * The shortest time between two writes of one node's problems, because each write is an entry of
 * the Raft log.
 */
const problemsEveryMs = 1_000;

interface Problems {
  written: string;
  latest: Report;
  /** Whether writes are currently rate-limited. */
  pausing: boolean;
  cancel: Cancel;
}

export class Networks {
  /** What `push` has not sent yet. */
  readonly outbox: Outbox;
  readonly #options: NetworksOptions;
  #feed: NetworkFeed;
  /** The version of the store when `load` began. */
  #loadedVersion: number | undefined;
  readonly #gate: StopGate;
  readonly #requests: OpenRequests;
  /** The problems that nodes have reported to this leader. */
  readonly #problems = new Map<string, Problems>();
  /** Running tasks whose desired state became shutdown since the last push. */
  readonly #stopping = new Set<string>();
  /** Nodes that have returned since the last push. The feed still has their tasks as inactive. */
  readonly #returned = new Set<string>();

  constructor(options: NetworksOptions) {
    this.#options = options;
    const { view, clock, released } = options;
    this.#feed = new NetworkFeed(view);
    this.outbox = new Outbox(options.send);
    this.#requests = new OpenRequests(view);
    this.#gate = new StopGate({ clock, released, isBusy: (taskId) => this.#requests.delaysStop(taskId) });
  }

  /** Reads the store over several turns, so that `start` need not. */
  load(pace: Pace): Promise<void> {
    this.#loadedVersion = this.#options.view.version;
    return this.#feed.load(pace);
  }

  start(): void {
    const { view } = this.#options;
    // Nobody has recorded what changed since `load` began.
    if (view.version !== this.#loadedVersion) this.#feed = new NetworkFeed(view);
    this.#feed.push(); // no node is connected yet
    const ready = [...view.list('node')].filter(({ status }) => status.state === 'ready');
    this.#gate.expect(ready.map(({ id }) => id));
    for (const task of view.list('task')) {
      const isStopping = !isWanted(task) || isHalting(task, view.get('node', task.nodeId));
      if (isStopping && this.#mayBeRouted(task)) this.#delay(task, { wasActive: false });
    }
  }

  stop(): void {
    this.#gate.stop();
    this.#stopping.clear();
    for (const { cancel } of this.#problems.values()) cancel();
    this.#problems.clear();
  }

  /** Notes one event of a commit. Returns true if `push` has something to do. */
  record(event: ChangeEvent): boolean {
    if (event.table === 'node' && event.before !== undefined && isAway(event.after)) {
      // The node may have registered again before its `down` was committed.
      if (this.#feed.versionOf(event.before.id) === 0) this.#lost(event.before.id);
      if (event.after === undefined) this.#forgetProblems(event.before.id);
    } else if (event.table === 'node' && event.before !== undefined && isAway(event.before)) {
      this.#returned.add(event.before.id);
    } else if (event.table === 'task' && (event.after === undefined || isTerminal(event.after.status.state))) {
      this.#gate.release(event.after?.id ?? event.before?.id ?? '');
    } else if (event.table === 'task' && isStopped(event.before, event.after)) {
      this.#stopping.add(event.after?.id ?? '');
    }
    return this.#feed.mark(event) || this.#stopping.size > 0;
  }

  push(): void {
    const { messages, withdrawals, deactivated, activated } = this.#feed.push();
    this.outbox.post(messages);
    for (const taskId of activated) this.#gate.release(taskId);
    for (const withdrawal of withdrawals) this.#gate.withdrawn(withdrawal);
    for (const taskId of deactivated) {
      const task = this.#options.view.get('task', taskId);
      if (task !== undefined && isOnNode(task)) this.#delay(task, { wasActive: true });
      else this.#gate.release(taskId);
    }
    this.#delayOnLostNodes();
    this.#gate.recheck();
  }

  #lost(nodeId: string): void {
    this.#requests.report(nodeId, []);
    this.#gate.lost(nodeId);
  }

  /**
   * Delays the stop of tasks whose node is, or has just been, away. Such tasks are inactive in this
   * leader's records, but nodes that got their routes from an earlier leader may still route to
   * them.
   */
  #delayOnLostNodes(): void {
    for (const taskId of this.#stopping) {
      const task = this.#options.view.get('task', taskId);
      if (task === undefined || this.#gate.delays(taskId) || !this.#mayBeRouted(task)) continue;
      // A node has its session a moment before the store says that it is back.
      const wasAway = this.#returned.has(task.nodeId) || isAway(this.#options.view.get('node', task.nodeId));
      if (this.#feed.versionOf(task.nodeId) === 0 || wasAway) this.#delay(task, { wasActive: false });
    }
    for (const nodeId of this.#returned) this.#delayHalting(nodeId);
    this.#stopping.clear();
    this.#returned.clear();
  }

  /**
   * Delays the tasks of a node that returns while its host shuts down. They go from away to halting
   * without ever being active, so the feed withdraws nothing.
   */
  #delayHalting(nodeId: string): void {
    const { view } = this.#options;
    const node = view.get('node', nodeId);
    for (const task of view.tasksOfNode(nodeId))
      if (isHalting(task, node) && this.#mayBeRouted(task) && !this.#gate.delays(task.id))
        this.#delay(task, { wasActive: false });
  }

  /** Registers a node, and returns all the network records that it needs. */
  register(nodeId: string): readonly NetworkSet[] {
    this.push();
    this.outbox.forget(nodeId);
    const sets = this.#feed.register(nodeId);
    this.#gate.registered(nodeId);
    this.#releaseOnReplacedCopies(nodeId);
    return sets;
  }

  /**
   * Lets a returning node stop its tasks that use a replaced copy of a volume, once the other nodes
   * have had their time to withdraw the routes. A request that still reaches such a task had better
   * fail than write to those files.
   */
  #releaseOnReplacedCopies(nodeId: string): void {
    const { view, clock } = this.#options;
    for (const task of view.tasksOfNode(nodeId)) {
      const isOverdue = (task.stopAskedAt ?? Infinity) + withdrawalLimitMs <= clock.now();
      if (isOverdue && this.#gate.delays(task.id) && usesReplacedCopy(view, task)) this.#gate.release(task.id);
    }
  }

  /** Notes that the node's session has ended. */
  left(nodeId: string): void {
    this.#feed.unregister(nodeId);
    this.outbox.forget(nodeId);
    this.#gate.left(nodeId);
  }

  acknowledged(nodeId: string, { version, problems, busyTasks = [], tunnel }: NetworkAck): void {
    // A node that has applied nothing in this session reports with a version that was never sent.
    if (version <= this.#feed.versionOf(nodeId)) {
      this.#requests.report(nodeId, busyTasks);
      this.#gate.acknowledged(nodeId, version);
      this.#gate.recheck();
    }
    this.#note(nodeId, { networkProblems: boundedProblems(problems), ...defined({ tunnel }) });
  }

  /** Whether the task has to keep running for now, whatever its desired state. */
  delaysStop(taskId: string): boolean {
    return this.#gate.delays(taskId);
  }

  #delay(task: Task, { wasActive }: Pick<DelayStart, 'wasActive'>): void {
    const { id: taskId, nodeId, serviceLabels } = task;
    const connected = this.#feed.versionOf(nodeId) > 0;
    const requestsMs = ownLabels.drainTimeout.read(serviceLabels);
    const drainMs = ownLabels.drainDelay.read(serviceLabels);
    this.#gate.delay({ taskId, nodeId, drainMs, requestsMs }, { connected, wasActive });
  }

  /**
   * Whether nodes may have routes to the task. The task of a removed service counts, because the
   * store no longer says whether that service had published ports.
   */
  #mayBeRouted({ status, attachments = [], serviceId }: Task): boolean {
    if (status.state !== TaskState.running || status.halted === true) return false;
    const isRemoved = this.#options.view.get('service', serviceId) === undefined;
    return attachments.length > 0 || isRemoved || this.#feed.isPublished(serviceId);
  }

  #note(nodeId: string, report: Report): void {
    const known = this.#problems.get(nodeId);
    const { networkProblems = [], tunnel } = this.#options.view.get('node', nodeId) ?? {};
    const stored = { networkProblems, tunnel: report.tunnel && tunnel };
    if (known !== undefined) {
      known.latest = report;
      if (!known.pausing) this.#writeProblems(nodeId, known);
    } else if (JSON.stringify(report) !== JSON.stringify(stored)) {
      const fresh: Problems = { written: '', latest: report, pausing: false, cancel: () => {} };
      this.#problems.set(nodeId, fresh);
      this.#writeProblems(nodeId, fresh);
    }
  }

  #writeProblems(nodeId: string, problems: Problems): void {
    const text = JSON.stringify(problems.latest);
    if (text === problems.written) return;
    this.#options.writeReport(nodeId, problems.latest);
    problems.written = text;
    problems.pausing = true;
    problems.cancel = this.#options.clock.timer(problemsEveryMs, () => {
      problems.pausing = false;
      this.#writeProblems(nodeId, problems);
    });
  }

  #forgetProblems(nodeId: string): void {
    this.#problems.get(nodeId)?.cancel();
    this.#problems.delete(nodeId);
  }
}

function isStopped(before: Task | undefined, after: Task | undefined): boolean {
  const wasWanted = (before?.desired ?? TaskState.new) <= TaskState.complete;
  return wasWanted && (after?.desired ?? TaskState.new) > TaskState.complete;
}

function isAway(node: Node | undefined): boolean {
  return node === undefined || node.status.state === 'down' || node.status.state === 'unknown';
}
