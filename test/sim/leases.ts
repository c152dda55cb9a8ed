/** Exclusive services: the hosts' watchdogs, and the check that no slot of one ever runs twice. */
import type { Cancel, Clock } from '../../src/lib/clock.ts';
import type { ChangeEvent } from '../../src/model/view.ts';
import type { MemoryExecutor } from '../../src/worker/executor/memory.ts';
import type { Watchdog } from '../../src/worker/executor/port.ts';
import type { World } from './world.ts';

export const exclusive = { 'tscluster.exclusive': 'true' };

/** Like the real one it outlives the daemon, and kills up to a second late. */
export class HostWatchdog implements Watchdog {
  readonly #clock: Clock;
  readonly #executor: MemoryExecutor;
  readonly #deadlines = new Map<string, { readonly killAt: number; readonly cancel: Cancel }>();

  constructor(clock: Clock, executor: MemoryExecutor) {
    this.#clock = clock;
    this.#executor = executor;
  }

  async set(taskId: string, killAt: number): Promise<void> {
    this.#deadlines.get(taskId)?.cancel();
    const cancel = this.#clock.timer(killAt + 1_000 - this.#clock.monotonic(), () => this.#executor.exit(taskId, 137));
    this.#deadlines.set(taskId, { killAt, cancel });
  }

  get(taskId: string): number | undefined {
    return this.#deadlines.get(taskId)?.killAt;
  }

  powerOff(): void {
    for (const { cancel } of this.#deadlines.values()) cancel();
    this.#deadlines.clear();
  }
}

/** No fault is an excuse. */
export class OneWriter {
  readonly #world: World;
  /** By task. */
  readonly #slots = new Map<string, string>();

  constructor(world: World) {
    this.#world = world;
  }

  committed(events: readonly ChangeEvent[]): void {
    for (const { table, after: task } of events) {
      if (table !== 'task' || task?.serviceLabels['tscluster.exclusive'] !== 'true') continue;
      this.#slots.set(task.id, `${task.serviceName}.${task.pinned === true ? task.nodeId : task.slot}`);
    }
  }

  step(): void {
    const running = new Map<string, string>();
    for (const { name, executor } of this.#world.agents) {
      for (const taskId of executor.running()) {
        const slot = this.#slots.get(taskId);
        if (slot === undefined) continue;
        const other = running.get(slot);
        if (other !== undefined) this.#world.fail(`exclusive ${slot} runs as ${other} and as ${taskId} on ${name}`);
        running.set(slot, `${taskId} on ${name}`);
      }
    }
  }
}
