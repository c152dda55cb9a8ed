/**
 * Makes the moves of a rebalancing, one at a time, and begins a rebalancing when a node has been
 * ready for a while. The run is in the store, so the next leader continues it. Each move is a
 * handover.
 */

import { newId } from '../../lib/ids.ts';
import { rebalanceMode } from '../../model/cluster/labels.ts';
import { isUnderWay, movesMax, moveText, type Rebalancing, runAfter } from '../../model/cluster/rebalancing.ts';
import { replicasOf } from '../../model/defaults.ts';
import { isUnfit } from '../../model/node.ts';
import type { Node, Service, Task } from '../../model/objects.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { planRebalance, whyStays } from '../../scheduler/index.ts';
import { describeClosedPort } from '../../tasks/closed-port.ts';
import { isHealthyOn } from '../../tasks/serving.ts';
import { isWanted, mayRunOn } from '../../tasks/task.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Transaction } from '../store/port.ts';
import { askToLeave } from '../writes/leave.ts';
import type { OrchestratorOptions } from './options.ts';

/** How long a node has to be ready before tasks move to it unasked. */
export const steadyAfterMs = 5 * 60_000;
/** The least time between two plans, so that many nodes that return together cause few plans. */
const planEveryMs = 60_000;

type Next =
  | { readonly kind: 'begin'; readonly run: Rebalancing; readonly task: Task }
  | { readonly kind: 'record'; readonly run: Rebalancing };

/**
 * Decides the next step of the rebalancing: to begin a move, or to record how one has ended.
 * Undefined: there is nothing to do now.
 */
function decideNext(view: ClusterView): Next | undefined {
  const current = view.cluster()?.rebalancing;
  const move = current?.Moves[current.Done];
  if (current === undefined || move === undefined || !isUnderWay(current)) return undefined;
  const { TaskID: freshId, ...run } = current;
  const fail = (why: string): Next => ({
    kind: 'record',
    run: { ...run, Err: `could not move ${moveText(move)}: ${why}` },
  });
  const old = view.get('task', move.TaskID);
  if (freshId === undefined) {
    if (run.Unasked && rebalanceMode(view.cluster()) === 'off') return fail('rebalancing was turned off');
    const service = old && view.get('service', old.serviceId);
    if (old === undefined || service === undefined || !isWanted(old)) return fail('the task has ended meanwhile');
    const why = whyStays(view, service);
    return why === undefined ? { kind: 'begin', run, task: old } : fail(why);
  }
  // The reconciler has yet to act on the old task's request to leave.
  if (old?.leave?.to?.taskId === freshId && isWanted(old)) return undefined;
  const fresh = view.get('task', freshId);
  const isOldThere = old !== undefined && mayRunOn(old, view.get('node', old.nodeId));
  // The move is not over: the new task is still proving itself, or the old one is stopping.
  if (fresh !== undefined && isWanted(fresh) && isOldThere) return undefined;
  if (fresh !== undefined && fresh.nodeId !== move.NodeID) return fail('that node takes it no longer');
  if (fresh === undefined || !isHealthyOn(fresh, view.get('node', fresh.nodeId))) return fail(describeFailure(fresh));
  return { kind: 'record', run: { ...run, Done: run.Done + 1 } };
}

function describeFailure(fresh: Task | undefined): string {
  const port = fresh?.runningSince && fresh.awaitedPorts?.find((one) => !fresh.acceptedPorts?.includes(one));
  return (
    fresh?.status.err || (port ? `the new task's ${describeClosedPort(port)}` : 'the new task did not come to run')
  );
}

/**
 * Whether the service's tasks may move in a rebalancing that no user has asked for. A single
 * replica never does: it gains no safety from a move, and may keep something in its memory.
 */
function movesUnasked(view: ClusterView, { id, spec }: Service): boolean {
  const mode = rebalanceMode(view.cluster());
  if (mode === 'off' || replicasOf(spec) < 2) return false;
  const [kind = 'NONE'] = spec.TaskTemplate.ContainerSpec.Healthcheck?.Test ?? [];
  if (mode === 'auto' || kind !== 'NONE') return true;
  return [...view.tasksOfService(id)].some((task) => isWanted(task) && task.status.container?.isChecked === true);
}

function takesTasks(node: Node | undefined): node is Node {
  return node?.status.state === 'ready' && node.spec.Availability === 'active' && !isUnfit(node);
}

export class RebalanceLoop extends CommitLoop {
  readonly #options: OrchestratorOptions;
  /** Nodes that began to take tasks lately, with the monotonic time at which they are steady. */
  readonly #recent = new Map<string, number>();
  /** No plan before this monotonic time. */
  #planAt = 0;
  #isPlanDue = false;

  constructor(options: OrchestratorOptions) {
    super({
      ...options,
      name: 'rebalance',
      doing: 'rebalancing',
      record: (events) => events.filter((event) => this.#record(event)).length > 0 || this.#isUnderWay,
      markAll: () => this.#markAll(),
      run: () => this.#run(),
    });
    this.#options = options;
  }

  get #isUnderWay(): boolean {
    return isUnderWay(this.#options.store.view.cluster()?.rebalancing);
  }

  #record({ table, before, after }: ChangeEvent): boolean {
    if (table === 'cluster') {
      this.#isPlanDue ||= rebalanceMode(before) !== rebalanceMode(after);
      return true;
    }
    if (table !== 'node' || !takesTasks(after) || takesTasks(before)) return false;
    this.#mark(after.id);
    return true;
  }

  /**
   * Treats every node as if it had just begun to take tasks, because a new leader does not know
   * since when the nodes take tasks.
   */
  #markAll(): [] {
    for (const { id } of this.#options.store.view.list('node')) this.#mark(id);
    return [];
  }

  /**
   * Begins the node's wait until it is steady. The entry is deleted first, which keeps the map in
   * the order of time.
   */
  #mark(nodeId: string): void {
    this.#recent.delete(nodeId);
    this.#recent.set(nodeId, this.#options.clock.monotonic() + steadyAfterMs);
  }

  async #run(): Promise<void> {
    const { store, clock } = this.#options;
    if (this.#isUnderWay) {
      const next = decideNext(store.view);
      // The empty `again` makes the loop run once more after a conflict. Nothing needs marking.
      return this.work([next && [next]], { write: (tx) => this.#advance(tx), again: () => {} });
    }
    for (const [id, at] of this.#recent) {
      if (at > clock.monotonic()) break;
      this.#recent.delete(id);
      this.#isPlanDue = true;
    }
    if (rebalanceMode(store.view.cluster()) === 'off') return this.wakeAt(undefined);
    if (this.#isPlanDue && this.#planAt <= clock.monotonic()) await this.#plan();
    const [at] = this.#isPlanDue ? [this.#planAt] : this.#recent.values();
    this.wakeAt(at === undefined ? undefined : Math.ceil(clock.now() + at - clock.monotonic()));
  }

  async #plan(): Promise<void> {
    const { store, clock } = this.#options;
    const services = [...store.view.list('service')].filter((service) => movesUnasked(store.view, service));
    const { Moves: moves } = planRebalance(store.view, { services, now: clock.now(), avoided: this.#recent });
    this.#planAt = clock.monotonic() + planEveryMs;
    this.#isPlanDue = moves.length === movesMax;
    if (moves.length === 0) return;
    await store.transact((tx) => {
      const cluster = tx.cluster();
      if (cluster === undefined || isUnderWay(cluster.rebalancing)) return;
      tx.update('cluster', { ...cluster, rebalancing: { ...runAfter(cluster.rebalancing, moves), Unasked: true } });
    });
  }

  #advance(tx: Transaction): void {
    const [cluster, next] = [tx.cluster(), decideNext(tx)];
    if (cluster === undefined || next === undefined) return;
    const move = next.run.Moves[next.run.Done];
    if (next.kind === 'record' || move === undefined) {
      if (next.run.Err !== undefined) this.#isPlanDue = false;
      return tx.update('cluster', { ...cluster, rebalancing: next.run });
    }
    const taskId = newId(this.#options.random);
    askToLeave(tx, next.task, { reason: 'rebalance', to: { nodeId: move.NodeID, taskId } });
    tx.update('cluster', { ...cluster, rebalancing: { ...next.run, TaskID: taskId } });
  }
}
