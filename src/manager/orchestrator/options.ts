import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { Store } from '../store/port.ts';

export interface OrchestratorOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/** The options of the loops that read stop deadlines. */
export interface DeadlineOptions extends OrchestratorOptions {
  /** Since when this manager has led without a break. */
  readonly tenure: { readonly since: number };
}

export interface DeploysOptions extends OrchestratorOptions {
  /** Asks the proxies, and returns the addresses of the routes of which one reaches no task. */
  readonly findUnreachedRoutes: () => Promise<ReadonlySet<string>>;
}
