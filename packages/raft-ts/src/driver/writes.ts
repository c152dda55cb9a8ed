/**
 * Append tasks on their way to the disk. They become durable, and are reported, in the order in
 * which they came. A task with nothing but a commit index need not reach the disk: it is done when
 * those before it are.
 */
import type { AppendTask } from '../core/types.ts';
import type { LogBatch, LogStore } from '../ports.ts';
import { storageFault } from './errors.ts';
import type { LoopHost } from './host.ts';
import type { Metrics } from './metrics.ts';

interface Write {
  readonly task: AppendTask;
  readonly batch: LogBatch;
  done: boolean;
}

export class Writes {
  readonly #log: LogStore;
  readonly #metrics: Metrics;
  readonly #host: Pick<LoopHost, 'wake' | 'fail'>;
  readonly #writes: Write[] = [];
  /** Writes that the store does not have yet, oldest first. */
  #unbegun: Write[] = [];

  constructor(log: LogStore, metrics: Metrics, host: Pick<LoopHost, 'wake' | 'fail'>) {
    this.#log = log;
    this.#metrics = metrics;
    this.#host = host;
  }

  get size(): number {
    return this.#writes.length;
  }

  get hasUnbegun(): boolean {
    return this.#unbegun.length > 0;
  }

  /** Queues a task. Only `begin` gives it to the store. */
  add(task: AppendTask): void {
    const { hardState, snapshot, entries, mustSync } = task;
    const batch: LogBatch = { entries, sync: mustSync, ...(hardState && { hardState }), ...(snapshot && { snapshot }) };
    this.#count(batch);
    const write: Write = { task, batch, done: !batch.sync };
    this.#writes.push(write);
    this.#unbegun.push(write);
  }

  begin(): void {
    const unbegun = this.#unbegun;
    this.#unbegun = [];
    for (const write of unbegun) {
      const finish = () => {
        if (write.done) return;
        write.done = true;
        this.#host.wake();
      };
      this.#log.append(write.batch).then(finish, (error: unknown) => this.#host.fail(storageFault(error)));
    }
  }

  /** Takes out the oldest task, if it is durable. */
  next(): AppendTask | undefined {
    return this.#writes[0]?.done === true ? this.#writes.shift()?.task : undefined;
  }

  #count({ entries, sync }: LogBatch): void {
    const metrics = this.#metrics;
    metrics.logBatches += 1;
    if (sync) metrics.logSyncs += 1;
    metrics.entriesAppended += entries.length;
    for (const entry of entries) metrics.entryBytesAppended += entry.data.length;
  }
}
