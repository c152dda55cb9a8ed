/** Writes to the task database. A disk that fails stops no task, but a restart may forget it. */
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import type { TaskDb, TaskDbChange } from './task-db.ts';

/**
 * How long the status of a live task waits to share a sync with others. If it is lost, the next
 * agent repeats the task's steps, which finds the container.
 */
const delayMs = 500;

export interface TaskWriterOptions {
  readonly db: TaskDb;
  readonly clock: Clock;
  readonly log: Log;
}

export class TaskWriter {
  readonly #options: TaskWriterOptions;
  readonly #writes = new Set<Promise<void>>();
  /** The changes that go to the disk with the next write. */
  readonly #waiting: TaskDbChange[] = [];
  #cancelDelay: Cancel | undefined;
  #isClosed = false;

  constructor(options: TaskWriterOptions) {
    this.#options = options;
  }

  writeSoon(change: TaskDbChange): void {
    this.#waiting.push(change);
    this.#cancelDelay ??= this.#options.clock.timer(delayMs, () => void this.write([]));
  }

  async write(own: readonly TaskDbChange[]): Promise<void> {
    const changes = [...this.#waiting.splice(0), ...own];
    this.#cancelDelay?.();
    this.#cancelDelay = undefined;
    if (changes.length === 0 || this.#isClosed) return;
    const { db, log } = this.#options;
    const done = db.write(changes).catch((error) => log.error('storing tasks', { reason: messageOf(error) }));
    this.#writes.add(done);
    await done;
    this.#writes.delete(done);
  }

  async close(): Promise<void> {
    await Promise.all([this.write([]), ...this.#writes]);
    this.#isClosed = true;
    await this.#options.db.close();
  }
}
