/**
 * Checks that a task starts only after earlier tasks of its slot have stopped. Exempt are
 * start-first tasks, and tasks released while their predecessor's node was down, or while it was
 * halted.
 */
import type { Task } from '../../src/model/objects.ts';
import { TaskState } from '../../src/model/task-state.ts';
import type { ChangeEvent } from '../../src/model/view.ts';
import { slotOf } from '../../src/tasks/slot.ts';
import type { World } from './world.ts';

/**
 * A decision becomes an entry of the log within this time: the leader may have made it while the
 * node was down.
 */
const decisionMs = 1_000;

interface Known {
  readonly id: string;
  readonly nodeId: string;
  readonly slot: string;
  readonly order: number;
  readonly isBeside: boolean;
  /** Tasks that it need not wait for; absent: it was not released. */
  readonly excused?: ReadonlySet<string>;
}

export class Doubles {
  readonly #world: World;
  readonly #tasks = new Map<string, Known>();
  /** Nodes that are down and tasks that are halted, or were, and until when by the world's clock. */
  readonly #downUntil = new Map<string, number>();
  /** Of those, the ones that are back, with the version that says so, until the leader has it. */
  readonly #backAt = new Map<string, number>();
  #hasBegun = false;

  constructor(world: World) {
    this.#world = world;
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    for (const { table, before, after } of events) {
      if (table !== 'node') continue;
      this.#setDown(
        (after ?? before)?.id ?? '',
        after === undefined || after.status.state === 'down',
        after?.meta.version,
      );
    }
    const tasks = events.flatMap(({ table, after }) => (table === 'task' && after) || []);
    // The first commit is a backup or has no tasks. The earlier managers' checker has judged them.
    const judged = this.#hasBegun ? undefined : new Set(tasks.map(({ id }) => id));
    this.#hasBegun = true;
    for (const task of tasks) this.#note(task, judged);
  }

  #setDown(id: string, isDown: boolean, version = 0): void {
    if (isDown) {
      this.#downUntil.set(id, Number.POSITIVE_INFINITY);
      this.#backAt.delete(id);
    } else if (this.#downUntil.get(id) === Number.POSITIVE_INFINITY) {
      this.#downUntil.set(id, this.#world.clock.monotonic());
      this.#backAt.set(id, version);
    }
  }

  /** A leader whose disk hangs applies a return later than its followers do. */
  #followLeader(): void {
    const applied = this.#world.leader()?.process?.store.view.version ?? Number.POSITIVE_INFINITY;
    for (const [id, version] of this.#backAt) {
      if (applied < version) this.#downUntil.set(id, this.#world.clock.monotonic());
      else this.#backAt.delete(id);
    }
  }

  #note(task: Task, judged: ReadonlySet<string> | undefined): void {
    this.#setDown(task.id, task.status.halted === true, task.meta.version);
    const { id, nodeId, serviceId, desired, handover } = task;
    const known = this.#tasks.get(id);
    const slot = `${serviceId} ${slotOf(task)}`;
    const isReleased = desired > TaskState.ready && desired < TaskState.shutdown;
    const excused = known?.excused ?? judged ?? (isReleased ? this.#lostAt(slot) : undefined);
    this.#tasks.set(id, {
      id,
      nodeId,
      slot,
      order: known?.order ?? this.#tasks.size,
      isBeside: known?.isBeside ?? handover === 'start-first',
      ...(excused === undefined ? {} : { excused }),
    });
  }

  #lostAt(slot: string): ReadonlySet<string> {
    const decidedAt = this.#world.clock.monotonic() - decisionMs;
    const wasDown = (id: string) => (this.#downUntil.get(id) ?? Number.NEGATIVE_INFINITY) > decidedAt;
    const lost = [...this.#tasks.values()].filter((task) => task.slot === slot && [task.nodeId, task.id].some(wasDown));
    return new Set(lost.map(({ id }) => id));
  }

  /** After every step. */
  step(): void {
    this.#followLeader();
    const running = new Map<string, Known>();
    for (const { name, executor } of this.#world.agents) {
      for (const taskId of executor.running()) {
        const task = this.#tasks.get(taskId);
        // Restored managers do not know the containers that are newer than their backup.
        if (task?.nodeId !== name) continue;
        const other = running.get(task.slot);
        if (other !== undefined)
          this.#judge(...((other.order < task.order ? [other, task] : [task, other]) as [Known, Known]));
        running.set(task.slot, task);
      }
    }
  }

  #judge(old: Known, next: Known): void {
    if (next.isBeside || next.excused?.has(old.id) === true) return;
    this.#world.fail(
      `task ${next.id} runs on ${next.nodeId} while ${old.id}, before it in its slot, runs on ${old.nodeId}`,
    );
  }
}
