/** The allocator's loop: it plans and writes allocations until the backlog is empty. */
import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import type { Writer } from '../store/commit-loop.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Store } from '../store/port.ts';
import { Backlog } from './backlog.ts';
import type { Decision } from './decisions.ts';
import { Planner } from './planner.ts';
import { Pools } from './pools.ts';

export interface AllocatorOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
}

/** Loading an object parses and reserves its addresses, which costs as much as this many steps. */
const stepsPerObject = 3;

export class AllocatorLoop extends CommitLoop {
  readonly #clock: Clock;
  readonly #backlog = new Backlog();
  readonly #pools: Pools;
  readonly #planner: Planner;
  readonly #writer: Writer<Decision> = {
    write: (tx, decision) => this.#planner.write(tx, decision),
    again: ({ table, id }) => this.#backlog.add(table, id),
    written: (decisions, isKnown) => this.#planner.settle(decisions, isKnown),
  };
  #isBuilt = false;

  constructor(options: AllocatorOptions) {
    const { store, clock } = options;
    super({
      ...options,
      name: 'allocator',
      doing: 'allocating addresses',
      record: (events) => {
        for (const event of events) this.#pools.record(event);
        return this.#backlog.hasWork;
      },
      markAll: () => this.#build(),
      run: () => this.#run(),
    });
    this.#clock = clock;
    this.#pools = new Pools(store.view, this.#backlog, () => clock.now());
    this.#planner = new Planner(store.view, this.#pools, this.#backlog);
  }

  /**
   * Builds the pools from the store, but only once: the pools follow every commit, so a failed
   * write does not invalidate them.
   */
  *#build(): Generator<undefined, void> {
    if (this.#isBuilt) return;
    for (const _ of this.#pools.build()) {
      this.spend(stepsPerObject);
      yield;
    }
    this.#isBuilt = true;
  }

  async #run(): Promise<void> {
    while (!this.isStopped) {
      this.#pools.expire(this.#clock.now());
      this.#backlog.wake(this.#pools.addresses);
      if (!this.#backlog.hasWork) break;
      await this.work(this.#planner.decideNetworks(), this.#writer);
      await this.work(this.#planner.decideOthers(), this.#writer);
      this.#backlog.wakeNext(this.#pools.addresses);
    }
    this.wakeAt(this.#pools.nextDue);
  }
}
