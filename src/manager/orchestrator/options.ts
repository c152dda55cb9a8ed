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
