/**
 * Adds up the proxies' tallies, and records the routes with too many errors. The tallies stay in
 * memory, so only a route that begins or ceases to fail causes a write. A new leader gets them
 * again from the proxies.
 */

import type { Cancel, Clock } from '../../../lib/clock.ts';
import { nonEmpty } from '../../../lib/defined.ts';
import { messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import { Loop } from '../../../lib/loop.ts';
import { getTallyKey, hasTooManyErrors, type RouteTally, sumTallies } from '../../../model/routes/errors.ts';
import { routeAddress } from '../../../model/routes/route.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import type { Store, Transaction } from '../../store/port.ts';

export interface RouteErrorsOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
}

/** The time before each judgement. By then every proxy has reported, also to a new leader. */
const recordEveryMs = 20_000;
const failingRoutesMax = 200;

export class RouteErrors {
  readonly #options: RouteErrorsOptions;
  readonly #loop: Loop;
  /** The last report of each proxy that has had requests, by node id. */
  readonly #tallies = new Map<string, readonly RouteTally[]>();
  #cancel: Cancel | undefined;
  #isRunning = false;

  constructor(options: RouteErrorsOptions) {
    this.#options = options;
    const failed = (error: unknown): void => {
      options.log.debug('recording the routes that fail', { reason: messageOf(error) });
      this.#recordSoon();
    };
    this.#loop = new Loop(options.clock, () => this.#recordFailing(), failed);
  }

  start(): void {
    this.#isRunning = true;
    if (this.#options.store.view.cluster()?.failingRoutes !== undefined) this.#recordSoon();
  }

  stop(): Promise<void> {
    this.#isRunning = false;
    this.#cancel?.();
    return this.#loop.stop();
  }

  report(nodeId: string, tallies: readonly RouteTally[]): void {
    if (tallies.length > 0) this.#tallies.set(nodeId, tallies);
    else if (!this.#tallies.delete(nodeId)) return;
    this.#recordSoon();
  }

  #recordSoon(): void {
    if (!this.#isRunning) return;
    this.#cancel ??= this.#options.clock.timer(recordEveryMs, () => {
      this.#cancel = undefined;
      this.#loop.trigger();
    });
  }

  async #recordFailing(): Promise<void> {
    const failing = sumTallies([...this.#tallies.values()].flat()).filter(hasTooManyErrors);
    await this.#options.store.transact((tx) => record(tx, failing));
  }
}

function record(tx: Transaction, failing: readonly RouteTally[]): void {
  const cluster = tx.cluster();
  if (cluster === undefined) return;
  const { failingRoutes: before = [], ...rest } = cluster;
  const exists = ({ serviceId, address }: RouteTally): boolean => {
    const service = tx.get('service', serviceId);
    return service !== undefined && routesOf(service.spec).some((route) => routeAddress(route) === address);
  };
  const present = new Map(failing.filter(exists).map((tally) => [getTallyKey(tally), tally]));
  const remaining = before.filter((route) => present.has(getTallyKey(route)));
  for (const route of remaining) present.delete(getTallyKey(route));
  const added = [...present.values()]
    .slice(0, failingRoutesMax - remaining.length)
    .map(({ serviceId, address }) => ({ serviceId, address, since: tx.now }));
  if (added.length > 0 || remaining.length < before.length)
    tx.update('cluster', { ...rest, ...nonEmpty({ failingRoutes: [...remaining, ...added] }) });
}
