/**
 * The brake on failover. When many nodes fall silent together, the managers' own network is the
 * likelier fault, so these nodes go down as `braked`, and the orchestrator leaves their tasks in
 * place. After a wait the nodes are released a few at a time. The flag `braked` and the start of
 * the wait are in the store, so a new leader continues.
 */

import type { Cancel, Clock } from '../../lib/clock.ts';
import { failoverBrakeLabel } from '../../model/cluster/labels.ts';
import type { Node } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { slotOf, tasksInSlot } from '../../tasks/slot.ts';
import { isLost, isOnNode, isWanted } from '../../tasks/task.ts';
import type { Liveness, Silence } from './liveness.ts';

/**
 * The brake applies when at least two nodes, and at least this share of the cluster, are silent.
 */
const manyShare = 1 / 4;
/** The time between two releases. It is longer than nodes need to find a new leader. */
const releaseEveryMs = 10_000;
/**
 * Each release frees one braked node for every this many ready nodes, which have to take its tasks.
 */
const readyPerRelease = 10;
/** How long a node may be silent while it starts the tasks of a lost node. */
const busyGraceMs = 15_000;
const checkEveryMs = 500;

export interface BrakeOptions {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly liveness: Liveness;
  readonly release: (nodeId: string) => void;
  /** Whether the node has registered as ready, although the store does not show that yet. */
  readonly isBecomingReady: (nodeId: string) => boolean;
}

export class Brake {
  readonly #options: BrakeOptions;
  #releasedAt = 0;
  /** The nodes that were released, but that the store still shows as braked. */
  #releasing: readonly string[] = [];
  #cancel: Cancel | undefined;

  constructor(options: BrakeOptions) {
    this.#options = options;
  }

  start(): void {
    this.#releasedAt = this.#options.clock.monotonic();
    this.#checkLater();
  }

  stop(): void {
    this.#cancel?.();
  }

  /**
   * Whether a node whose grace is over gets more time. Nodes that were cut off at the same moment
   * expire up to a heartbeat apart, so the first of them waits until the others speak or expire
   * too.
   */
  spares(nodeId: string, silence: Silence): boolean {
    if (!this.#applies(nodeId)) return false;
    if (this.#isBusy(nodeId, silence)) return true;
    return silence.ms < 1.5 * silence.graceMs && this.#areMany(1 / 2) && !this.#areMany(1);
  }

  /** Whether a node that goes down now is braked. If so, the checks for its release begin. */
  catches(nodeId: string): boolean {
    // The node stays braked if it returned and fell silent again before the store knew of its
    // return.
    if (this.#options.view.get('node', nodeId)?.status.braked === true) return true;
    if (!this.#applies(nodeId) || !this.#areMany(1)) return false;
    this.#checkLater();
    return true;
  }

  get #waitMs(): number {
    return failoverBrakeLabel.read(this.#options.view.cluster()?.spec.Labels);
  }

  /**
   * Whether the brake is on and applies to the node. Only a ready node counts: the silence of a
   * node that has announced its departure is no sign of a broken network.
   */
  #applies(nodeId: string): boolean {
    const { view, isBecomingReady } = this.#options;
    return this.#waitMs > 0 && (view.get('node', nodeId)?.status.state === 'ready' || isBecomingReady(nodeId));
  }

  /**
   * Whether many nodes are silent. This counts the nodes that have just gone down, and those that
   * have been silent for this part of their grace.
   */
  #areMany(part: number): boolean {
    const { view, liveness, isBecomingReady } = this.#options;
    let [silent, others] = [0, 0];
    for (const node of view.list('node')) {
      const { state, braked } = node.status;
      if (state === 'down' && (braked === true || !this.#hasWaited(node))) silent += 1;
      if (state !== 'ready' && (state === 'down' || !isBecomingReady(node.id))) continue;
      // A ready node without a watch has expired, although the store does not say so yet.
      const silence = liveness.silenceOf(node.id);
      if (silence === undefined || silence.ms >= part * silence.graceMs) silent += 1;
      else others += 1;
    }
    return silent >= Math.max(2, manyShare * (silent + others));
  }

  /**
   * Whether the node has been down for the brake's waiting time. The difference is absolute, so
   * that a clock that was set back cannot prolong the wait without limit.
   */
  #hasWaited({ status }: Node): boolean {
    return Math.abs(this.#options.clock.now() - status.since) >= this.#waitMs;
  }

  /**
   * Whether the node is busy starting the replacement of a lost task, and was not already overdue
   * when it got that task.
   */
  #isBusy(nodeId: string, { ms, graceMs }: Silence): boolean {
    const { view, clock } = this.#options;
    if (ms >= busyGraceMs) return false;
    return [...view.tasksOfNode(nodeId)].some(
      (task) =>
        isWanted(task) &&
        task.status.state < TaskState.running &&
        task.meta.createdAt < clock.now() - ms + graceMs / 2 &&
        tasksInSlot(view, task.serviceId, slotOf(task)).some(
          (old) => isOnNode(old) && isLost(old, view.get('node', old.nodeId)),
        ),
    );
  }

  #checkLater(): void {
    this.#cancel ??= this.#options.clock.timer(checkEveryMs, () => {
      this.#cancel = undefined;
      this.#check();
    });
  }

  #check(): void {
    const { view, clock, liveness, release } = this.#options;
    const nodes = [...view.list('node')];
    const ready = nodes.filter(({ status }) => status.state === 'ready');
    const braked = nodes.filter(({ status }) => status.braked === true);
    if (braked.length > 0 || ready.some(({ id }) => !liveness.has(id))) this.#checkLater();
    const due = braked.filter((node) => this.#hasWaited(node)).map(({ id }) => id);
    if (this.#waitMs === 0) this.#releasing = due;
    // The pause between two releases counts from the commit of a release, which a slow disk delays.
    else if (clock.monotonic() < this.#releasedAt + releaseEveryMs)
      this.#releasing = this.#releasing.filter((id) => due.includes(id));
    else this.#releasing = due.slice(0, Math.max(1, Math.floor(ready.length / readyPerRelease)));
    for (const id of this.#releasing) {
      this.#releasedAt = clock.monotonic();
      release(id);
    }
  }
}
