/** The invariants of a walk. They go by containers and reports, and not by the leader's predicates. */
import type { World } from '../../../src/manager/orchestrator/testing/world.ts';
import type { Service, Task } from '../../../src/model/objects.ts';
import { TaskState } from '../../../src/model/task-state.ts';
import { slotOf } from '../../../src/tasks/slot.ts';
import { endedByItself, isOnNode, isPending, isWanted } from '../../../src/tasks/task.ts';
import type { Hosts } from './hosts.ts';
import { countPlacesPerNode, monitorMs, type Setting } from './setting.ts';

/** Far more than any walk needs. A timer that is always due would otherwise hang it. */
const restsMax = 50_000;

function serves(task: Task): boolean {
  return isWanted(task) && task.status.state === TaskState.running && !task.status.unhealthy && !task.status.exited;
}

export class Checks {
  /** The first invariant that was broken. */
  failure: string | undefined;
  readonly #world: World;
  readonly #hosts: Hosts;
  readonly #setting: Setting;
  /** The tasks that have ended by themselves, and how many of them had at the last rest. */
  readonly #ended: Task[] = [];
  #checkedCount = 0;
  /** The nodes that have got a rival since the last rest. */
  readonly #taken = new Set<string>();

  constructor(world: World, hosts: Hosts, setting: Setting) {
    this.#world = world;
    this.#hosts = hosts;
    this.#setting = setting;
    hosts.onStart = (task) => this.#checkStart(task);
    let restCount = 0;
    world.checkAtRest = () => {
      if (++restCount > restsMax) throw new Error('a loop keeps waking itself');
      this.#checkRoom();
    };
    world.store.subscribe(({ events }) => {
      for (const { table, before, after } of events) {
        if (before === undefined || after === undefined) continue;
        if (table === 'task') this.#noteTask(before, after);
        if (table === 'service' && before.updateStatus?.state === 'updating') this.#checkVerdict(after);
      }
    });
  }

  fail(text: string): void {
    this.failure ??= text;
  }

  #noteTask(before: Task, after: Task): void {
    if (after.serviceId === 'rival') {
      if (isPending(before) && isOnNode(after)) this.#taken.add(after.nodeId);
    } else if (serves(before) && !isWanted(after)) this.#checkStop(after);
    else if (isOnNode(before) && isWanted(after) && endedByItself(after)) this.#ended.push(after);
  }

  #isUp(nodeId: string): boolean {
    return this.#world.store.view.get('node', nodeId).status.state === 'ready';
  }

  #isDrained(nodeId: string): boolean {
    return this.#world.store.view.get('node', nodeId).spec.Availability === 'drain';
  }

  /** Under start-first, a slot's last task that serves stops only at the user's wish. */
  #checkStop(task: Task): void {
    const { desired, nodeId } = task;
    if (this.#setting.order === 'stop-first' || this.#isDrained(nodeId)) return;
    // Scaling down cannot know that a silent node lives.
    if (desired === TaskState.remove && !this.#isUp(nodeId)) return;
    const others = this.#world
      .tasks('web')
      .filter((one) => desired === TaskState.remove || slotOf(one) === slotOf(task));
    if (!others.some(serves)) this.fail('the last task that serves is stopped');
  }

  /** A task that stops has its room and its files until it has ended. */
  #checkStart(task: Task): void {
    const beside = this.#hosts.listRunning().flatMap((one) => (one.task.nodeId === task.nodeId ? one.task : []));
    if (beside.length >= countPlacesPerNode(this.#setting)) this.fail('a task starts on a full node');
    const { order, mode } = this.#setting;
    const isAlone = order === 'stop-first' && mode !== 'replicated' && task.serviceId === 'web';
    if (isAlone && beside.some(({ serviceId }) => serviceId === 'web'))
      this.fail('a task starts before its predecessor has ended');
  }

  /** A slot that is restarted keeps its room, unless it keeps crashing and could run elsewhere. */
  #checkRoom(): void {
    for (const ended of this.#ended.slice(this.#checkedCount)) {
      if (!this.#taken.has(ended.nodeId)) continue;
      const wanted = this.#world.tasks('web').filter((task) => isWanted(task) && slotOf(task) === slotOf(ended));
      const next = wanted.find(({ spec }) => spec.ContainerSpec.Image === ended.spec.ContainerSpec.Image);
      if (next === undefined || !wanted.every(isPending)) continue;
      if (this.#countCrashes(ended) < 3 || this.#setting.mode !== 'replicated')
        this.fail('a pending task takes the room of a slot that restarts');
    }
    this.#checkedCount = this.#ended.length;
    this.#taken.clear();
  }

  /** Counts them for the task's slot and release. Only a service without a port may end with 0. */
  #countCrashes({ slot, spec }: Task): number {
    const { Image } = spec.ContainerSpec;
    const own = this.#ended.filter((task) => task.slot === slot && task.spec.ContainerSpec.Image === Image);
    return own.filter(({ status }) => status.state !== TaskState.complete || this.#setting.needs === 'a host port')
      .length;
  }

  /** An update does not complete if a node has reported that a new task failed in its monitor period. */
  #checkVerdict({ id, specVersion, updateStatus }: Service): void {
    if (updateStatus?.state !== 'completed') return;
    for (const task of this.#world.tasks(id)) {
      const container = this.#hosts.containers.get(task.id);
      const isNew = task.specVersion === specVersion && task.updateBegunAt >= updateStatus.startedAt;
      if (container === undefined || !isNew || task.desired === TaskState.remove) continue;
      const workedMs = Math.min(container.exitAt, container.unhealthyAt) - container.healthyAt;
      const hasFailed = task.status.state === TaskState.failed || (task.status.unhealthy && task.runningSince);
      if (hasFailed && workedMs < monitorMs) this.fail('an update completes although its task has failed early');
    }
  }
}
