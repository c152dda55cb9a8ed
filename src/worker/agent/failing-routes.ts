/**
 * Reports the routes that this node's proxy answers mostly with 5xx. The text has no figure, so the
 * store is written only when a route begins or ceases to fail.
 */

import type { Cancel, Clock } from '../../lib/clock.ts';
import { Listeners } from '../../lib/listeners.ts';
import { getOwn } from '../../lib/record.ts';
import type { NetworkProblem } from '../../model/node.ts';
import type { AnswerCounts, RouteAnswers, SiteRecord } from '../../model/routes/proxy.ts';
import { answerCounts, statusClasses } from '../../model/routes/proxy.ts';
import { routeAddress } from '../../model/routes/route.ts';
import type { ProblemSource } from '../executor/port.ts';

const sampleMs = 10_000;
/**
 * How long a route must fail before it is reported. This is longer than a restart or a stop-first
 * update takes.
 */
const lastingMs = 30_000;
/**
 * The fewest errors that are reported, so that one visitor who knows a failing URL is not enough.
 */
const errorsMin = 5;
/**
 * A failing route is forgotten after this long without requests, since nothing else would show that
 * it works again.
 */
const forgetMs = 15 * 60_000;

/** The samples in a row in which most answers of a route were 5xx. Times are monotonic. */
interface Streak {
  readonly since: number;
  readonly until: number;
  readonly errors: number;
}

function streakAfter(streak: Streak | undefined, sample: AnswerCounts, now: number): Streak | undefined {
  const errors = sample['5xx'];
  // Scanners get redirects and refusals from the proxy itself, which say nothing of the tasks.
  if (errors + sample['1xx'] + sample['2xx'] === 0) return streak && now - streak.until < forgetMs ? streak : undefined;
  if (2 * errors <= statusClasses.reduce((sum, name) => sum + sample[name], 0)) return undefined;
  return { since: streak?.since ?? now, until: now, errors: errors + (streak?.errors ?? 0) };
}

export interface FailingRoutesOptions {
  readonly clock: Clock;
  readonly sites: () => Iterable<SiteRecord>;
  readonly answers: () => Promise<RouteAnswers>;
}

export class FailingRoutes implements ProblemSource {
  readonly #options: FailingRoutesOptions;
  readonly #handlers = new Listeners();
  readonly onProblems = this.#handlers.add;
  #counted: RouteAnswers = {};
  #streaks = new Map<string, Streak>();
  #problems: readonly NetworkProblem[] = [];
  #cancel: Cancel | undefined;

  constructor(options: FailingRoutesOptions) {
    this.#options = options;
  }

  /** Begins the samples. The agent calls this for each session, and one timer serves them all. */
  start(): void {
    this.#cancel?.();
    this.#cancel = this.#options.clock.timer(sampleMs, async () => {
      // An error is ignored, because a proxy that does not answer has a report of its own.
      await this.#sample().catch(() => {});
      if (this.#cancel !== undefined) this.start();
    });
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  problems(): readonly NetworkProblem[] {
    return this.#problems;
  }

  async #sample(): Promise<void> {
    const { clock, sites, answers } = this.#options;
    const routes = [...sites()].flatMap(({ host, routes: own }) => own.map((route) => ({ ...route, host })));
    const counted = routes.length === 0 ? {} : await answers();
    const streaks = new Map<string, Streak>();
    const problems: NetworkProblem[] = [];
    for (const route of routes) {
      const address = routeAddress(route);
      const [before, after] = [getOwn(this.#counted, address), getOwn(counted, address)];
      // The first sample only sets the base, because the proxy may be older than this daemon. A
      // count can also fall, because a new proxy counts from 0.
      const sample = answerCounts((name) => (before && after ? Math.max(0, after[name] - before[name]) : 0));
      const streak = streakAfter(this.#streaks.get(address), sample, clock.monotonic());
      if (streak === undefined) continue;
      streaks.set(address, streak);
      if (streak.errors >= errorsMin && streak.until - streak.since >= lastingMs)
        problems.push({
          kind: 'answers',
          serviceId: route.serviceId,
          message: `route ${address} answers mostly with 5xx`,
        });
    }
    const hasChanged = JSON.stringify(problems) !== JSON.stringify(this.#problems);
    this.#counted = counted;
    this.#streaks = streaks;
    this.#problems = problems;
    if (hasChanged) this.#handlers.emit();
  }
}
