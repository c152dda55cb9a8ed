/**
 * The hosts of a walk. A container is only the times at which things happen to it. Those pass also
 * while its node is down, but that node hears no order and sends no report.
 */
import type { Report, World } from '../../../src/manager/orchestrator/testing/world.ts';
import type { Task } from '../../../src/model/objects.ts';
import { TaskState } from '../../../src/model/task-state.ts';

const never = Number.POSITIVE_INFINITY;

/** Each time counts from the start of the container. */
interface Program {
  readonly healthyMs?: number;
  readonly unhealthyMs?: number;
  readonly exitMs?: number;
  readonly exitCode?: number;
}

/** By the name of the image. No node can pull any other. */
const programs: Readonly<Record<string, Program>> = {
  good: { healthyMs: 0 },
  late: { healthyMs: 2_000 },
  worker: { healthyMs: 0, exitMs: 12_000, exitCode: 0 },
  crashing: { healthyMs: 0, exitMs: 1_000, exitCode: 1 },
  ailing: { healthyMs: 0, unhealthyMs: 1_000 },
  sick: { unhealthyMs: 4_000 },
  hung: {},
};

export interface Container {
  readonly task: Task;
  readonly healthyAt: number;
  unhealthyAt: number;
  exitAt: number;
  exitCode: number;
  isAskedToStop: boolean;
}

export interface HostTimes {
  /** How long a program runs on after its stop signal. */
  readonly stopMs: number;
  /** How long after an exit its node reports the exit code. */
  readonly cleanUpMs: number;
}

export function getProgramName({ ContainerSpec }: Task['spec']): string {
  return ContainerSpec.Image.split(':')[0];
}

export class Hosts {
  /** By task, also those that have ended. */
  readonly containers = new Map<string, Container>();
  onStart: (task: Task) => void = () => {};
  readonly #clock: World['clock'];
  readonly #times: HostTimes;

  constructor(world: World, times: HostTimes) {
    this.#clock = world.clock;
    this.#times = times;
    world.agent = (task) => this.#follow(task);
  }

  listRunning(): readonly Container[] {
    return [...this.containers.values()].filter(({ exitAt }) => exitAt > this.#clock.time);
  }

  crash(container: Container): void {
    container.exitCode = 1;
    this.#exitBy(container, this.#clock.time);
  }

  /** The node stops an unhealthy container without asking a manager. */
  failCheck(container: Container, at = this.#clock.time): void {
    if (container.isAskedToStop || at >= container.unhealthyAt) return;
    container.unhealthyAt = at;
    this.#wakeAt(at);
    this.#exitBy(container, at + this.#times.stopMs);
  }

  /** Does what the task asks for, and returns its status. */
  #follow(task: Task): Report {
    let container = this.containers.get(task.id);
    const mustStop = task.desired >= TaskState.shutdown;
    if (container === undefined) {
      const program = programs[getProgramName(task.spec)];
      if (mustStop) return { state: TaskState.shutdown };
      if (program === undefined) return { state: TaskState.rejected };
      if (task.desired === TaskState.ready) return { state: TaskState.ready };
      container = this.#start(task, program);
    }
    const now = this.#clock.time;
    if (mustStop && !container.isAskedToStop && now < Math.min(container.exitAt, container.unhealthyAt)) {
      container.isAskedToStop = true;
      container.unhealthyAt = never;
      this.#exitBy(container, now + this.#times.stopMs);
    }
    return this.#describe(container, now);
  }

  #describe({ healthyAt, unhealthyAt, exitAt, exitCode, isAskedToStop }: Container, now: number): Report {
    const workedUntil = Math.min(now, exitAt, unhealthyAt);
    const state = healthyAt <= workedUntil ? TaskState.running : TaskState.starting;
    const hasEnded = exitAt + this.#times.cleanUpMs <= now;
    const ranMs = Math.max(0, workedUntil - healthyAt);
    if (unhealthyAt === workedUntil) return { state: hasEnded ? TaskState.failed : state, unhealthy: true, ranMs };
    if (!hasEnded) return exitAt > now || isAskedToStop ? { state } : { state, exited: true, ranMs };
    if (isAskedToStop) return { state: TaskState.shutdown, container: { containerId: 'c', pid: 0, exitCode } };
    return { state: exitCode === 0 ? TaskState.complete : TaskState.failed, ranMs };
  }

  #start(task: Task, { healthyMs = never, unhealthyMs = never, exitMs = never, exitCode = 0 }: Program): Container {
    this.onStart(task);
    const now = this.#clock.time;
    const healthyAt = now + healthyMs;
    const container = { task, healthyAt, unhealthyAt: never, exitAt: never, exitCode, isAskedToStop: false };
    this.containers.set(task.id, container);
    this.#wakeAt(healthyAt);
    this.#exitBy(container, now + exitMs);
    this.failCheck(container, now + unhealthyMs);
    return container;
  }

  #exitBy(container: Container, at: number): void {
    container.exitAt = Math.min(container.exitAt, at);
    this.#wakeAt(at);
    if (this.#times.cleanUpMs > 0) this.#wakeAt(at + this.#times.cleanUpMs);
  }

  /** The world asks its agents after each timer. */
  #wakeAt(at: number): void {
    if (at > this.#clock.time && at < never) this.#clock.timer(at - this.#clock.time, () => {});
  }
}
