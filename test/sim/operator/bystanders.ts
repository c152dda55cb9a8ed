/**
 * Checks that a command on a volume stops no task that does not mount it, that a release which
 * cannot be pulled stops none at all, and that neither such a command nor a fault changes the spec
 * that runs. It watches each slot from when that is at rest, until another command on its service.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Service, Task } from '../../../src/model/objects.ts';
import { TaskState } from '../../../src/model/task-state.ts';
import type { ClusterView } from '../../../src/model/view.ts';
import { hasEnded } from '../../../src/model/volumes/move.ts';
import { mountsOf } from '../files.ts';
import { writesTokens } from './data/applications.ts';
import type { Terminal } from './terminal.ts';

interface Watch {
  readonly task: Task;
  readonly service: Service;
  readonly since: number;
  /** The task has had cause to stop, so only its spec is left to watch. */
  isStopped: boolean;
}

const isWanted = ({ desired }: Task) => desired <= TaskState.running;
const isBroken = ({ ContainerSpec }: Task['spec']) => ContainerSpec.Image.includes('broken');
const sameCode = (one: Task['spec'], other: Task['spec']) => isDeepStrictEqual(one.ContainerSpec, other.ContainerSpec);

/** Whether the only change is a release that cannot be pulled, and is still tried. */
function triesBrokenRelease(before: Service, after: Service): boolean {
  const getRest = ({ spec, stopped, startVersion }: Service) => [
    { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: undefined } },
    stopped,
    startVersion,
  ];
  return (
    after.specVersion === before.specVersion + 1 &&
    isBroken(after.spec.TaskTemplate) &&
    after.updateStatus?.state !== 'paused' &&
    isDeepStrictEqual(getRest(before), getRest(after))
  );
}

export class Bystanders {
  readonly #terminal: Terminal;
  /** By service and slot. */
  readonly #watches = new Map<string, Watch>();
  #version = 0;
  /** A move may stop a task and be cancelled between two looks. */
  #lastMoving: readonly string[] = [];
  /** At the last step. A restore may ask a task to leave, and end, within one. */
  #restoring: readonly string[] = [];

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  /** After every step. */
  step(): void {
    const { view, world } = this.#terminal;
    const restoring = [...this.#restoring, ...world.restores.volumes];
    this.#restoring = world.restores.volumes;
    // A restored store is behind its nodes, so tasks stop for reasons of the past.
    if (world.msSinceRecovery < 1_000) {
      this.#watches.clear();
      this.#version = 0;
    }
    if (view === undefined) return;
    // A deposed leader that does not know it yet has an older view, which hides why tasks stop.
    if (world.managers.some(({ process }) => process?.raft.isLeader() && process.store.view.version > view.version))
      return this.#watches.clear();
    if (view.version <= this.#version) return;
    this.#version = view.version;
    const moving = [...view.list('move')].flatMap(({ phase, volumes }) => (hasEnded(phase) ? [] : volumes));
    const commanded = world.files.volumes.filter((volume) => this.#terminal.isAtWorkOn(volume));
    const volumes = [...new Set([...moving, ...this.#lastMoving, ...restoring, ...commanded])];
    this.#lastMoving = moving;
    for (const [key, watch] of this.#watches) if (!this.#goesOn(view, watch, volumes)) this.#watches.delete(key);
    for (const service of [...view.list('service')].filter(({ spec }) => !writesTokens(spec.Labels)))
      for (const task of view.tasksOfService(service.id)) {
        const key = `${service.id} ${task.slot}`;
        const watch = this.#watches.get(key);
        if ((watch?.task.id !== task.id || watch.isStopped) && this.#isAtRest(view, service, task))
          this.#watches.set(key, { task, service, since: world.clock.monotonic(), isStopped: false });
      }
  }

  /** `volumes`: those that a command is at work on. */
  #goesOn(view: ClusterView, watch: Watch, volumes: readonly string[]): boolean {
    const { world } = this.#terminal;
    const { service: before } = watch;
    const [after, task] = [view.get('service', before.id), view.get('task', watch.task.id)];
    if (after === undefined) return false;
    const isInVain = triesBrokenRelease(before, after);
    const isCommanded = after.revision !== before.revision || this.#terminal.commandedUntil(before.id) >= watch.since;
    if (isCommanded && !isInVain) return false;
    const slot = `${before.spec.Name}.${watch.task.slot}`;
    watch.isStopped ||= task === undefined || this.#hasOwnCause(view, task);
    if (!watch.isStopped) {
      // The command may have ended by the time that its request to leave is carried out.
      watch.isStopped = !isWanted(task) || task.leave !== undefined;
      if (watch.isStopped && !mountsOf(task).some(({ volume }) => volumes.includes(volume))) {
        const text = `${slot}, during a command on ${volumes.join(', ')}`;
        if (volumes.length > 0) world.violate({ invariant: 'stops', text });
        else if (isBroken(after.spec.TaskTemplate)) world.violate({ invariant: 'breaks', text: slot });
        return false;
      }
    }
    // The update tries its release beside the task. Once that stops, `Releases` judges the slot.
    if (isInVain) return !watch.isStopped;
    const next = view.tasksOfSlot(before.id, watch.task.slot).findLast(isWanted);
    if (next === undefined || sameCode(next.spec, watch.task.spec)) return true;
    const text = `${slot} ran ${watch.task.spec.ContainerSpec.Image}, and gets ${next.spec.ContainerSpec.Image}`;
    if (watch.isStopped) world.violate({ invariant: 'respecs', text });
    return false;
  }

  #hasOwnCause(view: ClusterView, task: Task): boolean {
    const node = view.get('node', task.nodeId);
    if (node?.status.state !== 'ready' || node.spec.Availability === 'drain') return true;
    if (task.leave !== undefined && task.leave.reason !== 'volume') return true;
    // A rebalancing ends its request to leave when it makes the successor.
    const takesOver = (other: Task) => other.replaces === task.id && other.rebalancesTo !== undefined;
    if (view.tasksOfSlot(task.serviceId, task.slot).some(takesOver)) return true;
    if (task.status.state === TaskState.failed || task.status.state === TaskState.complete) return true;
    // It had ended before this leader asked for that, as when a lost one has stopped it.
    if (task.endedAt !== undefined && task.endedAt < (task.stopAskedAt ?? 0)) return true;
    const host = this.#terminal.world.agents.find(({ name }) => name === task.nodeId);
    return isWanted(task) && host?.executor.isRunning(task.id) !== true;
  }

  #isAtRest(view: ClusterView, service: Service, task: Task): boolean {
    if (task.desired !== TaskState.running || task.status.state !== TaskState.running || task.leave) return false;
    const { spec, updateStatus, stopped, startVersion = 0 } = service;
    const state = updateStatus?.state ?? 'completed';
    // A task outlasts the removal of its constraints.
    const freed = { ...task.spec, Placement: { ...task.spec.Placement, Constraints: [] } };
    const isCurrent = [task.spec, freed].some((one) => isDeepStrictEqual(one, spec.TaskTemplate));
    const wanted = [...view.tasksOfService(service.id)].filter(isWanted);
    return (
      !stopped &&
      task.specVersion >= startVersion &&
      new Set(wanted.map(({ slot }) => slot)).size === spec.Mode.Replicated?.Replicas &&
      wanted.every((other) => other === task || other.slot !== task.slot) &&
      (state.endsWith('paused') || (state.endsWith('completed') && isCurrent)) &&
      !this.#hasOwnCause(view, task)
    );
  }
}
