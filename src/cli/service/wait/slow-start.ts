/** Tells a waiting user what the health check of a task that is still starting says. */
import type { ApiTask, Client } from '../../../client/index.ts';
import { slowStartMs } from '../../../tasks/output.ts';

/**
 * How soon to ask again for a task's health check, since the first check may come after any
 * interval.
 */
const askAgainMs = 3_000;

export class SlowStarts {
  /** By task: when to ask for its check. */
  readonly #dueAt = new Map<string, number>();
  /**
   * The ids of the services that have been reported. A service is reported only once, because the
   * output of its check may differ every time.
   */
  readonly #reported = new Set<string>();

  /**
   * Returns a task that has been starting for long, with the output of its health check, once for
   * each service. `now` is monotonic.
   */
  async findDue(client: Client, tasks: readonly ApiTask[], now: number): Promise<ApiTask | undefined> {
    const starting = tasks.filter(
      ({ Status, ServiceID }) => Status.State === 'starting' && !this.#reported.has(ServiceID),
    );
    for (const { ID } of starting) if (!this.#dueAt.has(ID)) this.#dueAt.set(ID, now + slowStartMs);
    const due = starting.find(({ ID }) => now >= (this.#dueAt.get(ID) ?? now));
    if (due === undefined) return undefined;
    this.#dueAt.set(due.ID, now + askAgainMs);
    const task = await client.tasks.inspect(due.ID).catch(() => due); // the task may be gone by now
    if (task.Status.State !== 'starting' || task.Status.Output === undefined) return undefined;
    this.#reported.add(task.ServiceID);
    return task;
  }
}
