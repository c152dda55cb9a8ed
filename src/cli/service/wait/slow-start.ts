/** Tells a waiting user what the health check of a task that is still starting says. */
import type { ApiTask, Client } from '../../../client/index.ts';
import { slowStartMs } from '../../../tasks/output.ts';

/** The first check may come after any interval. */
const askAgainMs = 3_000;

export class SlowStarts {
  /** By task: when to ask for its check. */
  readonly #dueAt = new Map<string, number>();
  /** Ids of services. Each is reported once, because the output of a check may never repeat. */
  readonly #reported = new Set<string>();

  /** Returns the task of one service that is due, with its output. `now` is monotonic. */
  async findDue(client: Client, tasks: readonly ApiTask[], now: number): Promise<ApiTask | undefined> {
    const starting = tasks.filter(
      ({ Status, ServiceID }) => Status.State === 'starting' && !this.#reported.has(ServiceID),
    );
    for (const { ID } of starting) if (!this.#dueAt.has(ID)) this.#dueAt.set(ID, now + slowStartMs);
    const due = starting.find(({ ID }) => now >= (this.#dueAt.get(ID) ?? now));
    if (due === undefined) return undefined;
    this.#dueAt.set(due.ID, now + askAgainMs);
    const task = await client.tasks.inspect(due.ID).catch(() => due); // it may be gone by now
    if (task.Status.State !== 'starting' || task.Status.Output === undefined) return undefined;
    this.#reported.add(task.ServiceID);
    return task;
  }
}
