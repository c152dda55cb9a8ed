/**
 * Keeps for a while what a changed or removed route led to, because a request may just have read
 * the old row. A new daemon finds the leftovers in HAProxy, and their time begins again.
 */
import type { Clock } from '../../../lib/clock.ts';
import type { NetworkState } from '../../../model/networks/network.ts';
import { leftoversOf, type Observed, type Plan } from './plan.ts';

const retentionMs = 10_000;

export class Leftovers {
  readonly #clock: Clock;
  /**
   * When each leftover may go, by list key or server name. Undefined: a row may still lead to it.
   */
  #ends: ReadonlyMap<string, number | undefined> = new Map();
  /**
   * When the sync began. All rounds of the sync go by this time: if leftovers ended between them,
   * each round might find another change.
   */
  #now = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#ends.size === 0;
  }

  /** Whether the time of a leftover is up. */
  get isDue(): boolean {
    return [...this.#ends.keys()].some((name) => this.#hasEnded(name, this.#clock.monotonic()));
  }

  beginSync(): void {
    this.#now = this.#clock.monotonic();
  }

  /** Returns the plan with the leftovers that have to stay. */
  addTo(plan: Plan, state: NetworkState, observed: Observed): Plan {
    const { allowed, users, servers } = leftoversOf(plan, state, observed);
    this.#ends = new Map([...allowed, ...users, ...servers].map(([name]) => [name, this.#ends.get(name)]));
    const keep = (rows: Plan['servers']) => [...rows].filter(([name]) => !this.#hasEnded(name, this.#now));
    return {
      maps: {
        ...plan.maps,
        allowed: new Map([...plan.maps.allowed, ...keep(allowed)]),
        users: new Map([...plan.maps.users, ...keep(users)]),
      },
      servers: new Map([...plan.servers, ...keep(servers)]),
    };
  }

  /** Starts the time of the new leftovers. Call it once HAProxy has all rows of the plan. */
  endSync(): void {
    const end = this.#clock.monotonic() + retentionMs;
    this.#ends = new Map([...this.#ends].map(([name, earlier]) => [name, earlier ?? end]));
  }

  #hasEnded(name: string, now: number): boolean {
    return now >= (this.#ends.get(name) ?? Number.POSITIVE_INFINITY);
  }
}
