/** Writes what `decideSchedule` decides: at due times, and when a job or its tasks change. */

import type { ChangeEvent } from '../../../model/view.ts';
import { type Alarms } from '../../store/alarms.ts';
import { CommitLoop, type Step } from '../../store/commit-loop.ts';
import type { Transaction } from '../../store/port.ts';
import type { OrchestratorOptions } from '../options.ts';
import { decideSchedule } from './decide.ts';

/**
 * The longest wait between two looks at a job. Timers notice neither a step of the wall clock nor a
 * lost node.
 */
const sleepMaxMs = 30_000;
/** A decision costs as much as this many steps of a `Pace`. */
const decisionSteps = 50;

export class ScheduleLoop extends CommitLoop {
  readonly #options: OrchestratorOptions;
  readonly #alarms: Alarms;
  readonly #marked = new Set<string>();

  constructor(options: OrchestratorOptions) {
    super({
      ...options,
      name: 'schedule',
      doing: 'running scheduled jobs',
      record: (events) => this.#record(events),
      markAll: () => {
        for (const { id } of options.store.view.list('service')) this.#mark(id);
        return [];
      },
      run: () => this.work(this.#steps(), { write, again: (id) => this.#mark(id) }),
    });
    this.#options = options;
    this.#alarms = this.alarms((id) => this.#mark(id));
  }

  #record(events: readonly ChangeEvent[]): boolean {
    for (const { table, after } of events) {
      if (table === 'service' && after !== undefined) this.#mark(after.id);
      else if (table === 'task' && after?.jobIteration !== undefined) this.#mark(after.serviceId);
    }
    return this.#marked.size > 0;
  }

  #mark(id: string): void {
    if (this.#options.store.view.get('service', id)?.jobStatus?.schedule !== undefined) this.#marked.add(id);
  }

  *#steps(): Generator<Step<string>, void> {
    const { store, clock } = this.#options;
    for (const id of this.#marked) {
      this.#marked.delete(id);
      const service = store.view.get('service', id);
      const decision = service && decideSchedule(service, store.view, clock.now());
      this.#alarms.set(id, decision && Math.min(decision.wakeAt, clock.now() + sleepMaxMs));
      this.spend(decisionSteps);
      yield decision?.jobStatus && [id];
    }
  }
}

function write(tx: Transaction, id: string): void {
  const service = tx.get('service', id);
  const jobStatus = service && decideSchedule(service, tx, tx.now)?.jobStatus;
  if (service !== undefined && jobStatus !== undefined) tx.update('service', { ...service, jobStatus });
}
