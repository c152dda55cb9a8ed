/**
 * Checks that a slot is updated only when the new release has worked there, and that it returns to
 * its old release exactly when the new one never started. The hosts say what has run and answered.
 */
import { sameTaskSpec } from '../../src/model/equal.ts';
import type { Service, Task } from '../../src/model/objects.ts';
import { listRoutedPorts } from '../../src/model/routes/routing.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { constraintsMatch } from '../../src/model/values/constraint.ts';
import type { ChangeEvent, ClusterView } from '../../src/model/view.ts';
import { slotKey, slotOf, tasksInSlot } from '../../src/tasks/slot.ts';
import { isInSlot, isRunningOn, isWanted } from '../../src/tasks/task.ts';
import type { AgentHost } from './agent-host.ts';
import { listenPort } from './programs.ts';
import type { World } from './world.ts';

const keyOf = (task: Task) => slotKey(task.serviceId, slotOf(task));

/** Whether `other` runs just what `task` would, on a node that a new placement still allows. */
function fillsIn(other: Task, task: Task, view: ClusterView): boolean {
  const node = view.get('node', other.nodeId);
  const { Placement } = task.spec;
  if (other.specVersion >= task.specVersion || !isRunningOn(other, node)) return false;
  return sameTaskSpec({ ...other.spec, Placement }, task.spec) && constraintsMatch(Placement?.Constraints, node);
}

export class Releases {
  readonly #world: World;
  /** Also those that have been scrapped since. */
  readonly #hosts = new Set<AgentHost>();
  /** By slot: the last spec version that the leader knows to have answered. */
  readonly #answering = new Map<string, number>();
  /** Those slots, each with the spec version of an update that began there. */
  readonly #owing = new Set<string>();
  /** By slot: the last task that the leader saw running. */
  readonly #ran = new Map<string, Task>();
  /** The tasks that were free to start, unless their node has denied that they did. */
  readonly #freed = new Map<string, Task>();
  /** The tasks that this history has had. A recovery forgets those that followed its backup. */
  readonly #known = new Set<string>();
  /** When each node's return was committed, by the leader's clock. */
  readonly #returnedAt = new Map<string, number>();

  constructor(world: World) {
    this.#world = world;
  }

  committed(events: readonly ChangeEvent[], view: ClusterView): void {
    for (const host of this.#world.agents) this.#hosts.add(host);
    for (const { table, before, after } of events) {
      if (
        table === 'service' &&
        before?.updateStatus?.state === 'updating' &&
        after?.updateStatus?.state === 'completed'
      )
        this.#completed(after, view);
      if (table === 'node' && before?.status.state !== 'ready' && after?.status.state === 'ready')
        this.#returnedAt.set(after.id, this.#world.leader()?.clock?.now() ?? 0);
      if (table !== 'task' || after === undefined) continue;
      this.#note(before, after);
      const service = view.get('service', after.serviceId);
      if (service === undefined || before === undefined || !isWanted(before) || after.desired !== TaskState.shutdown)
        continue;
      const next = tasksInSlot(view, service.id, slotOf(after)).filter(isWanted);
      if (next.length !== 1 || after.leave !== undefined) continue;
      if (after.status.state === TaskState.running) this.#handedOver(after, next[0], service, view);
      if (after.status.state === TaskState.rejected && next[0].meta.createdAt === after.stopAskedAt)
        this.#followed(after, next[0], service, view);
    }
  }

  /** As `SERVICE.SLOT`: those where a handover rightly waits for a program to listen. */
  listWaitingSlots(): readonly string[] {
    const view = this.#world.leader()?.process?.store.view;
    const listPorts = ({ serviceId }: Pick<Task, 'serviceId'>) => {
      const service = view?.get('service', serviceId);
      return service === undefined ? [] : listRoutedPorts(service.spec);
    };
    return this.#world.agents
      .flatMap(({ programs }) => programs.listSilent(listPorts))
      .flatMap(({ id, serviceId }) => {
        const task = view?.get('task', id);
        if (task?.handover !== 'start-first' || !isWanted(task)) return [];
        const state = view.get('service', serviceId)?.updateStatus?.state;
        const isMove = task.moveBegunAt !== undefined || task.rebalancesTo !== undefined;
        const waits = isMove || state === 'updating' || state === 'rollback_started';
        return waits ? `${task.serviceName}.${slotOf(task)}` : [];
      });
  }

  #note(before: Task | undefined, task: Task): void {
    const { id, status, specVersion } = task;
    const key = keyOf(task);
    this.#known.add(id);
    if (status.routed?.open.includes(listenPort)) this.#answering.set(key, specVersion);
    const answering = this.#answering.get(key) ?? specVersion;
    if (
      before === undefined &&
      answering < specVersion &&
      answering === this.#ran.get(key)?.specVersion &&
      task.updateBegunAt === task.meta.createdAt
    )
      this.#owing.add(`${key} ${specVersion}`);
    if (status.state === TaskState.running && before?.runningSince === undefined) this.#ran.set(key, task);
    if (status.state === TaskState.rejected && !status.mayHaveRun && task.leave === undefined) this.#freed.delete(id);
    else if (task.nodeId !== '' && (task.desired === TaskState.running || task.handover === 'start-first'))
      this.#freed.set(id, task);
  }

  #startsIn(task: Task) {
    return [...this.#hosts].flatMap((host) =>
      [...host.programs.starts.values()].flatMap((start) =>
        keyOf(start.task) === keyOf(task) ? { host, at: start.at, ...start.task } : [],
      ),
    );
  }

  /** What the release of this task has yet to do in its slot. */
  #lacks(task: Task, service: Service): string | undefined {
    const starts = this.#startsIn(task).filter(({ specVersion }) => specVersion === task.specVersion);
    if (starts.length === 0) return 'run';
    if (!this.#owing.has(`${keyOf(task)} ${task.specVersion}`) || !listRoutedPorts(service.spec).includes(listenPort))
      return undefined;
    const passes = starts.some(({ host, id }) => host.programs.answered.has(id) || host.programs.isFiltered);
    return passes ? undefined : 'accepted a connection';
  }

  #completed(service: Service, view: ClusterView): void {
    const { FailureAction, MaxFailureRatio = 0 } = service.spec.UpdateConfig ?? {};
    // Its user has accepted slots that fail.
    if (FailureAction === 'continue' || MaxFailureRatio > 0) return;
    for (const task of view.tasksOfService(service.id)) {
      if (!isInSlot(task) || task.specVersion !== service.specVersion || task.updateBegunAt === undefined) continue;
      if (task.pinned && (!isWanted(task) || view.get('node', task.nodeId)?.status.state !== 'ready')) continue;
      // The leader decides on what is committed, which stalled disks delay.
      if (task.pinned && this.#returnedAt.get(task.nodeId) >= service.updateStatus.completedAt) continue;
      const lacks = this.#lacks(task, service);
      if (lacks && !tasksInSlot(view, service.id, slotOf(task)).some((other) => fillsIn(other, task, view)))
        this.#world.fail(
          `the update of ${service.spec.Name} completes, but has never ${lacks} in slot ${slotOf(task)}`,
        );
    }
  }

  #handedOver(old: Task, fresh: Task, service: Service, view: ClusterView): void {
    if (fresh.handover !== 'start-first' || fresh.replaces !== old.id || fresh.specVersion !== service.specVersion)
      return;
    if (service.updateStatus?.state.startsWith('rollback') || view.get('node', old.nodeId)?.status.state !== 'ready')
      return;
    const lacks = this.#lacks(fresh, service);
    if (lacks) this.#world.fail(`task ${old.id} is stopped for a release that has never ${lacks}`);
  }

  /** A release that a recovery has undone counts until the recovered one has started again. */
  #hasRunNewerCode(task: Task): boolean {
    const starts = this.#startsIn(task);
    const own = starts.filter(({ id, specVersion }) => this.#known.has(id) && specVersion === task.specVersion);
    return starts.some(
      ({ id, at, specVersion }) =>
        specVersion > task.specVersion && (this.#known.has(id) || own.every((start) => start.at <= at)),
    );
  }

  #followed(rejected: Task, next: Task, service: Service, view: ClusterView): void {
    if (service.updateStatus?.state !== 'paused' || rejected.specVersion !== service.specVersion) return;
    const slot = `${service.spec.Name}.${slotOf(next)}`;
    const hasMigration = service.spec.Labels['tscluster.depends-on']?.includes('completed') === true;
    const ran = this.#ran.get(keyOf(next));
    // A task that has done its one-time work has left nothing down, and must not do it again.
    const isDone =
      view.get('task', ran?.id ?? '')?.status.state === TaskState.complete &&
      ['none', 'on-failure'].includes(ran.spec.RestartPolicy?.Condition);
    if (next.specVersion < service.specVersion) {
      if (isDone) this.#world.fail(`${slot} returns to an old release that has done its work`);
      if (hasMigration || this.#hasRunNewerCode(next))
        this.#world.fail(`${slot} returns to its old release, although newer code has run`);
      return;
    }
    if (ran === undefined || isDone || view.get('task', ran.id)?.desired !== TaskState.shutdown || hasMigration) return;
    const { Image, Mounts = [] } = ran.spec.ContainerSpec;
    const isInDoubt =
      ran.runningSince < (view.cluster()?.recoveredAt ?? 0) ||
      [...this.#freed.values()].some((task) => task.serviceId === service.id && task.specVersion > ran.specVersion) ||
      Mounts.some(({ Source }) => [...view.servicesUsingVolume(Source)].some(({ id }) => id !== service.id));
    if (!isInDoubt && Image !== next.spec.ContainerSpec.Image)
      this.#world.fail(`${slot} stays down on a release that has never started`);
  }
}
