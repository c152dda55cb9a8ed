/** Bounds the output of failed tasks in the store, which every manager has in memory. */
import type { Task } from '../../model/objects.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { endOf } from '../../tasks/restarts.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Transaction } from '../store/port.ts';
import type { OrchestratorOptions } from './options.ts';

/** The most tasks that keep their output. Together that is at most 4 MiB. */
export const outputsMax = 256;

/**
 * Lists the tasks that lose their output: the oldest tasks of the services that have most. A large
 * service in a crash loop therefore does not displace the only failure of another service.
 */
function excessOutputs(tasks: readonly Task[]): readonly Task[] {
  const counts = new Map<string, number>();
  const ranked = tasks
    .toSorted((a, b) => endOf(b) - endOf(a))
    .map((task) => {
      const rank = counts.get(task.serviceId) ?? 0;
      counts.set(task.serviceId, rank + 1);
      return { task, rank };
    });
  return ranked
    .sort((a, b) => a.rank - b.rank)
    .slice(outputsMax)
    .map(({ task }) => task);
}

function dropOutput(tx: Transaction, id: string): void {
  const task = tx.get('task', id);
  if (task?.output === undefined) return;
  const { output: _, ...rest } = task;
  tx.update('task', rest);
}

export class OutputsLoop extends CommitLoop {
  readonly #options: OrchestratorOptions;
  /** The tasks that have output, by id. */
  readonly #tasks = new Map<string, Task>();

  constructor(options: OrchestratorOptions) {
    super({
      ...options,
      name: 'outputs',
      doing: 'dropping the output of old tasks',
      record: (events) => this.#record(events),
      markAll: () => this.#markAll(),
      run: () => this.work(this.#steps(), { write: dropOutput }),
    });
    this.#options = options;
  }

  #record(events: readonly ChangeEvent[]): boolean {
    for (const { table, before, after } of events) {
      if (table !== 'task') continue;
      if (after?.output !== undefined) this.#tasks.set(after.id, after);
      else if (before?.output !== undefined) this.#tasks.delete(before.id);
    }
    return this.#tasks.size > outputsMax;
  }

  #markAll(): readonly undefined[] {
    for (const task of this.#options.store.view.list('task'))
      if (task.output !== undefined) this.#tasks.set(task.id, task);
    return [];
  }

  *#steps(): Generator<readonly string[], void> {
    for (const { id } of excessOutputs([...this.#tasks.values()])) yield [id];
  }
}
