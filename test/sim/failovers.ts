/**
 * Invariants of tasks that change their node: drains, the brake, and the last backends of a
 * service. A decision is committed later than it is made, so each rule judges only what was already
 * so a while before.
 */

import type { Node, Service, Task } from '../../src/model/objects.ts';
import { isTerminal, TaskState } from '../../src/model/task-state.ts';
import type { ChangeEvent } from '../../src/model/view.ts';
import { isHalting } from '../../src/tasks/halt.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

/** Two leaders disagree about the time by up to this. */
const skewMs = 3_000;
const brakeMs = 30_000;
const patienceMs = 30_000;
const releaseMs = 10_000;
const settledMs = 10_000;

const isLive = (task: Task) => task.desired <= TaskState.complete && !isTerminal(task.status.state);
const runs = (task: Task) => isLive(task) && task.status.state === TaskState.running && task.status.halted !== true;

export class Failovers {
  readonly #world: World;
  readonly #nodes = new Map<string, Node>();
  readonly #services = new Map<string, Service>();
  readonly #tasks = new Map<string, Task>();
  /** Since when each agent has been in touch with the same leader. */
  readonly #inTouch = new Map<string, { readonly leader: ProcessClock; readonly since: number }>();
  /** Tasks that were assigned to a node that was in touch. */
  readonly #given = new Map<string, { readonly leader: ProcessClock; readonly at: number }>();
  /** When each node last had the task of a lost node to start. */
  readonly #busyAt = new Map<string, number>();
  /** Since when a node has had no backend for a service that has a running task. */
  #unserved = new Map<string, number>();
  /** When each node's `down` was committed, and when it was last in touch. */
  readonly #downAt = new Map<string, number>();
  readonly #lastInTouch = new Map<string, number>();
  /** When a node that was already down got the brake: a replacement may be under way then. */
  readonly #brakedLateAt = new Map<string, number>();
  /** When each task's creation was committed, by the leader's clock. */
  readonly #committedAt = new Map<string, number>();
  /** The leader knows of these before they are committed, since it has given them their turn. */
  readonly #passedBrake = new Set<string>();
  #releasedAt = Number.NEGATIVE_INFINITY;

  constructor(world: World) {
    this.#world = world;
  }

  /** It starts the replacement of a lost task, or did in the last `withinMs`. */
  isBusy(nodeId: string, withinMs = 20): boolean {
    return this.#world.clock.monotonic() - (this.#busyAt.get(nodeId) ?? Number.NEGATIVE_INFINITY) <= withinMs;
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    // The tasks of a backup arrive all at once, and were not created in that state.
    const isRestored = this.#nodes.size === 0;
    for (const { table, before, after } of events) {
      if (table === 'node' && after?.status.state === 'down' && (before?.status.state ?? 'down') !== 'down')
        this.#downAt.set(after.id, this.#world.clock.monotonic());
      if (table === 'node') put(this.#nodes, before, after);
      else if (table === 'service') put(this.#services, before, after);
      else if (table === 'task') put(this.#tasks, before, after);
    }
    if (isRestored) return;
    for (const { table, before, after } of events)
      if (table === 'task' && before === undefined && after !== undefined)
        this.#committedAt.set(after.id, this.#world.leader()?.clock?.now() ?? 0);
    for (const { table, before, after } of events) {
      if (table === 'node' && before !== undefined && after !== undefined) this.#nodeChanged(before, after);
      if (table !== 'task' || after === undefined) continue;
      if (before === undefined) this.#created(after);
      else if (runs(before) && after.desired === TaskState.shutdown) this.#stopped(after);
      if (before?.nodeId === '' && after.nodeId !== '') this.#assigned(after);
    }
  }

  /** After every step. */
  step(): void {
    const { agents, network, clock, managersHealthy } = this.#world;
    const leader = this.#world.leader()?.clock;
    for (const name of this.#inTouch.keys()) if (!agents.some((one) => one.name === name)) this.#inTouch.delete(name);
    for (const { name, connected, clock: own } of agents) {
      const isWell = managersHealthy && connected && own?.frozen === false;
      if (leader === undefined || !isWell || !network.reaches(name, leader.host)) this.#inTouch.delete(name);
      else if (this.#inTouch.get(name)?.leader !== leader)
        this.#inTouch.set(name, { leader, since: clock.monotonic() });
    }
    for (const name of this.#inTouch.keys()) this.#lastInTouch.set(name, clock.monotonic());
    const lost = [...this.#tasks.values()].filter((task) => this.#isLost(task));
    for (const task of this.#replacing(lost)) this.#busyAt.set(task.nodeId, clock.monotonic());
    this.#keepsLastBackends(lost);
  }

  #isLost({ nodeId, status }: Task): boolean {
    const state = this.#nodes.get(nodeId)?.status.state;
    return !isTerminal(status.state) && (state === 'down' || (state === 'disconnected' && status.halted === true));
  }

  /** The tasks that are being started in the slots of `lost`. */
  #replacing(lost: readonly Task[]): readonly Task[] {
    return lost
      .flatMap((old) => this.#slotOf(old))
      .filter((task) => isLive(task) && task.status.state < TaskState.running);
  }

  #tasksOf(serviceId: string): readonly Task[] {
    return [...this.#tasks.values()].filter((task) => task.serviceId === serviceId);
  }

  /** The other tasks of its slot. */
  #slotOf({ id, serviceId, slot, pinned }: Task): readonly Task[] {
    return pinned === true ? [] : this.#tasksOf(serviceId).filter((task) => task.slot === slot && task.id !== id);
  }

  #wasReady(nodeId: string, at: number): boolean {
    const status = this.#nodes.get(nodeId)?.status;
    return status?.state === 'ready' && status.since < at - settledMs;
  }

  #assigned({ id, nodeId }: Task): void {
    const touch = this.#inTouch.get(nodeId);
    const at = this.#world.clock.monotonic();
    if (touch !== undefined && at - touch.since > 4_000) this.#given.set(id, { leader: touch.leader, at });
  }

  #nodeChanged(before: Node, { id, status, meta }: Node): void {
    const world = this.#world;
    if (status.state !== 'down') return;
    if (before.status.state === 'down' && status.braked === true && before.status.braked !== true)
      this.#brakedLateAt.set(id, world.clock.monotonic());
    if (before.status.braked === true && status.braked !== true && !this.#isConfigured()) {
      if (meta.updatedAt - status.since < brakeMs - skewMs) world.fail(`the brake releases ${id} early`);
      if (meta.updatedAt - this.#releasedAt < releaseMs - skewMs) world.fail(`the brake releases ${id} too fast`);
      this.#releasedAt = meta.updatedAt;
    }
    if (before.status.state !== 'ready' || this.#isConfigured()) return;
    const other = [...this.#nodes.values()].find(({ id: otherId, status: { state, since } }) => {
      // On hanging disks, a `down` can be committed long after its node has returned.
      const wasKnown = (this.#downAt.get(otherId) ?? 0) + skewMs < (this.#lastInTouch.get(id) ?? 0);
      return state === 'down' && wasKnown && status.since - since < brakeMs - 2 * skewMs;
    });
    if (other !== undefined && status.braked !== true) world.fail(`${id} follows ${other.id} down without the brake`);
    // Nodes that expire together are judged before the store has either of them as down.
    const wasDown = (nodeId: string) => (this.#downAt.get(nodeId) ?? 0) <= (this.#lastInTouch.get(id) ?? 0);
    const lost = [...this.#tasks.values()].filter(
      (task) => task.nodeId !== id && this.#isLost(task) && wasDown(task.nodeId),
    );
    for (const task of this.#replacing(lost)) {
      const given = task.nodeId === id ? this.#given.get(task.id) : undefined;
      const isRecent = given !== undefined && world.clock.monotonic() - given.at < settledMs;
      if (isRecent && given.leader === world.leader()?.clock) world.fail(`${id} goes down while it starts ${task.id}`);
    }
  }

  /** A scenario has set the brake itself. */
  #isConfigured(): boolean {
    const labels = this.#world.leader()?.process?.store.view.cluster()?.spec.Labels ?? {};
    return 'tscluster.failover-brake' in labels;
  }

  #created(task: Task): void {
    const service = this.#services.get(task.serviceId);
    if (service === undefined || service.specVersion !== task.specVersion) return;
    const at = task.meta.createdAt;
    const others = this.#tasksOf(service.id).filter((other) => other.slot !== task.slot && isLive(other));
    if (task.moveBegunAt === at) {
      const limit = service.spec.UpdateConfig?.Parallelism ?? 1;
      const moving = others.filter(({ moveBegunAt, replaces = '', status }) => {
        const old = this.#tasks.get(replaces);
        const waits = old !== undefined && runs(old) && this.#wasReady(old.nodeId, at);
        return moveBegunAt !== undefined && status.state < TaskState.running && waits;
      });
      if (limit > 0 && moving.length >= limit) this.#world.fail(`${task.id} moves beside ${moving.length} others`);
    }
    const old = this.#slotOf(task).at(-1);
    const node = this.#nodes.get(old?.nodeId ?? '');
    if (old === undefined || !runs(old) || old.specVersion !== task.specVersion || task.handover !== undefined) return;
    if (node?.status.braked !== true || node.spec.Availability === 'drain') return;
    if (this.#world.clock.monotonic() - (this.#brakedLateAt.get(node.id) ?? -skewMs) < skewMs) return;
    // The leader decides on what is committed, which stalled disks delay.
    const known = others.filter(({ id }) => (this.#committedAt.get(id) ?? 0) <= at || this.#passedBrake.has(id));
    this.#passedBrake.add(task.id);
    const reachable = known.find(({ nodeId }) => nodeId === '' || this.#wasReady(nodeId, at));
    if (reachable !== undefined) this.#world.fail(`${task.id} passes the brake, though ${reachable.id} is reachable`);
  }

  /** A task that has to leave its node serves until its successor does. */
  #stopped(old: Task): void {
    const service = this.#services.get(old.serviceId);
    const since =
      (old.leave?.reason === 'eviction' ? old.leave.since : undefined) ?? this.#nodes.get(old.nodeId)?.drainedAt;
    if (since === undefined || old.meta.updatedAt > since + patienceMs - skewMs) return;
    if (service?.specVersion !== old.specVersion || service.jobStatus !== undefined) return;
    // An image's `VOLUME` counts too, since its first write may come as the task stops.
    const hasMounts = (old.spec.ContainerSpec.Mounts ?? old.status.container?.anonymousVolumes) !== undefined;
    const mayOverlap = !hasMounts && !('tscluster.exclusive' in service.spec.Labels);
    if (!mayOverlap || !this.#wasReady(old.nodeId, since) || old.status.state !== TaskState.running) return;
    // An update that starts first still has the task before it, or its stand-in.
    if (this.#slotOf(old).some((task) => (task.id === old.replaces || task.isStandIn) && runs(task))) return;
    // Its stand-in may have yet to start, but a new task that does not listen serves nobody.
    const isSilent = this.#world.agents.some(({ programs }) => programs.listSilent().some(({ id }) => id === old.id));
    if (isSilent && this.#slotOf(old).some((task) => task.isStandIn && isLive(task))) return;
    const next = this.#slotOf(old).filter(({ meta }) => meta.createdAt >= since);
    if (next.length > 0 && next.every(({ runningSince }) => runningSince === undefined))
      this.#world.fail(`${old.id} leaves ${old.nodeId} before its successor runs`);
  }

  #keepsLastBackends(lost: readonly Task[]): void {
    const now = this.#world.clock.monotonic();
    const unserved = new Map<string, number>();
    for (const { id, serviceId, nodeId } of lost.filter(runs)) {
      if (isHalting({ id }, this.#nodes.get(nodeId))) continue;
      for (const { name, executor } of this.#world.agents) {
        const state = this.#inTouch.has(name) ? executor.networks?.state : undefined;
        if ((state?.services.get(serviceId)?.ports.length ?? 0) === 0) continue;
        if ([...(state?.tasks.values() ?? [])].some((task) => task.serviceId === serviceId && task.active)) continue;
        const key = `${name} has no backend for ${serviceId}`;
        const since = this.#unserved.get(key) ?? now;
        unserved.set(key, since);
        if (now - since > settledMs) this.#world.fail(`${key}, whose task on ${nodeId} may still serve`);
      }
    }
    this.#unserved = unserved;
  }
}

function put<T extends { readonly id: string }>(
  map: Map<string, T>,
  before: T | undefined,
  after: T | undefined,
): void {
  if (after !== undefined) map.set(after.id, after);
  else map.delete(before?.id ?? '');
}
