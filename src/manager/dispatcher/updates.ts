import type { Clock } from '../../lib/clock.ts';
import { nonEmpty } from '../../lib/defined.ts';
import { toClusterError } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { Pace } from '../../lib/pace.ts';
import type { ManagerPeer } from '../../model/messages/assignment.ts';
import type { Cluster, Service } from '../../model/objects.ts';
import { listNeededNames } from '../../model/services/labels.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { isShuttingDown } from '../../tasks/halt.ts';
import type { CommitEvent, Store } from '../store/port.ts';
import { listConcernedNodes } from './claims.ts';
import type { Networks } from './network/index.ts';
import type { RegisteredNode } from './registered-node.ts';

export interface UpdatesOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  readonly nodes: ReadonlyMap<string, RegisteredNode>;
  readonly networks: Networks;
  /** The managers that agents may open a session with. */
  readonly managers: () => readonly ManagerPeer[];
  /** These two run inside a commit handler and must defer any real work. */
  readonly nodeRemoved: (nodeId: string) => void;
  readonly clusterChanged: (before: Cluster | undefined, after: Cluster | undefined) => void;
}

/** Sending to a node costs about as much as five steps of a loop. */
const stepsPerNode = 5;
const retryMs = 1_000;

/**
 * Sends store changes to agents: tasks, roles, networks and managers. A commit only marks what has
 * changed, and a loop sends it.
 */
export class Updates {
  readonly #options: UpdatesOptions;
  readonly #loop: Loop;
  readonly #changedNodes = new Set<string>();
  #networksChanged = false;
  #managersChanged = false;
  #managersSent = '';
  #unsubscribe = () => {};

  constructor(options: UpdatesOptions) {
    this.#options = options;
    this.#loop = new Loop(
      options.clock,
      () => this.#send(),
      (error) => {
        options.log.error('sending changes to nodes', { error });
        options.clock.timer(retryMs, () => this.#loop.trigger());
      },
    );
  }

  start(): void {
    this.#unsubscribe = this.#options.store.subscribe((commit) => this.#record(commit));
  }

  stop(): Promise<void> {
    this.#unsubscribe();
    this.#changedNodes.clear();
    return this.#loop.stop();
  }

  /** Marks an assignment as changed without a commit, e.g. when a delayed stop is released. */
  taskChanged(nodeId: string, taskId: string): void {
    this.#markTask(nodeId, taskId);
    this.#loop.trigger();
  }

  /**
   * Has a node answered that begins its session amid a shutdown. No commit may follow, since the
   * store can have its description from an earlier session.
   */
  resumeHalt(nodeId: string): void {
    this.#changedNodes.add(nodeId);
    this.#loop.trigger();
  }

  #record({ events }: CommitEvent): void {
    for (const event of events) this.#mark(event);
    if (this.#changedNodes.size > 0 || this.#managersChanged || this.#networksChanged) this.#loop.trigger();
  }

  #mark(event: ChangeEvent): void {
    const { store, nodes, networks, nodeRemoved, clusterChanged } = this.#options;
    const id = event.after?.id ?? event.before?.id ?? '';
    if (networks.record(event)) this.#networksChanged = true;
    for (const nodeId of listConcernedNodes(store.view, event)) {
      nodes.get(nodeId)?.claimsChanged();
      this.#changedNodes.add(nodeId);
    }
    if (event.table === 'task') {
      for (const nodeId of new Set([event.before?.nodeId, event.after?.nodeId])) this.#markTask(nodeId ?? '', id);
    } else if (event.table === 'node') {
      if (event.before?.manager?.addr !== event.after?.manager?.addr) this.#managersChanged = true;
      if (event.after === undefined) nodeRemoved(id);
      else if (event.before?.role !== event.after.role || isShuttingDown(event.after)) this.#changedNodes.add(id);
    } else if (event.table === 'service') {
      this.#markDependants(event.before, event.after);
    } else if (event.table === 'cluster') {
      this.#managersChanged = true;
      clusterChanged(event.before, event.after);
    }
  }

  /** Marks the tasks whose `upstream` a change of this service may have changed. */
  #markDependants(before: Service | undefined, after: Service | undefined): void {
    const describe = (service: Service | undefined): string => listNeededNames(service?.spec.Labels).join();
    const name = (after ?? before)?.spec.Name;
    if (name === undefined || describe(before) === describe(after)) return;
    for (const [nodeId, node] of this.#options.nodes)
      if (node.dependenciesChanged(name)) this.#changedNodes.add(nodeId);
  }

  #markTask(nodeId: string, taskId: string): void {
    const node = this.#options.nodes.get(nodeId);
    if (node === undefined) return;
    node.taskChanged(taskId);
    this.#changedNodes.add(nodeId);
  }

  /**
   * Sends the marked changes. Networks go before tasks, because the stop of a task is delayed while
   * routes to it are still to be withdrawn. A mark stays until its change is sent.
   */
  async #send(): Promise<void> {
    if (this.#managersChanged) this.#sendManagers();
    this.#sendNetworks();
    const { clock, networks } = this.#options;
    const pace = new Pace(clock);
    const sendTo = (nodeId: string) => {
      this.#sendNetworks(); // a commit may have come during a pause of this round
      pace.spend(networks.outbox.flush(nodeId));
      this.#sendTo(nodeId);
    };
    await pace.each(this.#changedNodes, sendTo, stepsPerNode);
    if (!networks.outbox.isEmpty) await networks.outbox.flushAll(pace);
  }

  #sendNetworks(): void {
    if (this.#networksChanged) this.#options.networks.push();
    this.#networksChanged = false;
  }

  /**
   * Sends the node its changes. A failure closes the session, so that the node starts a new one and
   * gets everything.
   */
  #sendTo(nodeId: string): void {
    const { store, log, nodes } = this.#options;
    this.#changedNodes.delete(nodeId);
    const node = nodes.get(nodeId);
    try {
      node?.sendChanges(store.view);
      if (node?.isShuttingDown === true) this.#answerHalt(node);
    } catch (error) {
      log.error('sending assignments', { node: nodeId, error });
      node?.session.close(toClusterError(error));
    }
  }

  /**
   * Tells a node whose host shuts down that no node routes to the tasks whose turn has come, unless
   * a stop is still delayed. The end of each delayed stop marks the node again, which repeats this
   * check.
   */
  #answerHalt(node: RegisteredNode): void {
    const { store, networks } = this.#options;
    const { nodeId } = node.session;
    const stored = store.view.get('node', nodeId);
    const except = stored?.description?.awaitingHalt ?? [];
    if (!isShuttingDown(stored) || except.join() === node.lastExcepted) return;
    if ([...store.view.tasksOfNode(nodeId)].some(({ id }) => networks.delaysStop(id))) return;
    node.lastExcepted = except.join();
    node.session.send({ kind: 'withdrawn', ...nonEmpty({ except }) });
  }

  #sendManagers(): void {
    const peers = this.#options.managers();
    const text = JSON.stringify(peers);
    if (text !== this.#managersSent)
      for (const { session } of this.#options.nodes.values()) session.send({ kind: 'managers', peers });
    this.#managersSent = text;
    this.#managersChanged = false;
  }
}
