/**
 * Reports the routes that this node's proxy answers mostly with 5xx. The text has no figure, so the
 * store is written only when a route begins or ceases to fail. A smaller share of errors shows only
 * in the sum of all proxies, so the leader also gets this one's tallies.
 */

import type { Cancel, Clock } from '../../lib/clock.ts';
import { Listeners } from '../../lib/listeners.ts';
import { getOwn } from '../../lib/record.ts';
import type { AgentMessage } from '../../model/messages/assignment.ts';
import type { NetworkState } from '../../model/networks/network.ts';
import type { NetworkProblem } from '../../model/node.ts';
import { errorWindowMs, type RouteTally, sumTallies } from '../../model/routes/errors.ts';
import type { AnswerCounts, RouteAnswers } from '../../model/routes/proxy.ts';
import { answerCounts, statusClasses } from '../../model/routes/proxy.ts';
import { routeAddress, routesMax } from '../../model/routes/route.ts';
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

function countAll(sample: AnswerCounts): number {
  return statusClasses.reduce((sum, name) => sum + sample[name], 0);
}

function streakAfter(streak: Streak | undefined, sample: AnswerCounts, now: number): Streak | undefined {
  const errors = sample['5xx'];
  // Scanners get redirects and refusals from the proxy itself, which say nothing of the tasks.
  if (errors + sample['1xx'] + sample['2xx'] === 0) return streak && now - streak.until < forgetMs ? streak : undefined;
  if (2 * errors <= countAll(sample)) return undefined;
  return { since: streak?.since ?? now, until: now, errors: errors + (streak?.errors ?? 0) };
}

export interface FailingRoutesOptions {
  readonly clock: Clock;
  readonly state: () => Pick<NetworkState, 'sites' | 'tasks'> | undefined;
  readonly answers: () => Promise<RouteAnswers>;
  readonly send: (message: AgentMessage) => void;
}

export class FailingRoutes implements ProblemSource {
  readonly #options: FailingRoutesOptions;
  readonly #handlers = new Listeners();
  readonly onProblems = this.#handlers.add;
  #counted: RouteAnswers = {};
  #streaks = new Map<string, Streak>();
  #problems: readonly NetworkProblem[] = [];
  /** The services that had an active task at the last sample. */
  #served: ReadonlySet<string> = new Set();
  /** The tallies of the window's samples. Times are monotonic. */
  #samples: { readonly at: number; readonly tallies: readonly RouteTally[] }[] = [];
  /** The tallies that this session has had, as JSON. */
  #sent = '[]';
  #cancel: Cancel | undefined;

  constructor(options: FailingRoutesOptions) {
    this.#options = options;
  }

  /** Begins the samples. The agent calls this for each session, and one timer serves them all. */
  start(): void {
    this.#sent = '[]';
    this.#goOn();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  problems(): readonly NetworkProblem[] {
    return this.#problems;
  }

  /** Sends the window's tallies if they have changed, and schedules the next sample. */
  #goOn(): void {
    const { clock, send } = this.#options;
    this.#samples = this.#samples.filter(({ at }) => clock.monotonic() - at < errorWindowMs);
    const tallies = sumTallies(this.#samples.flatMap((sample) => sample.tallies)).slice(-routesMax);
    const text = JSON.stringify(tallies);
    if (text !== this.#sent) send({ kind: 'routeTallies', tallies });
    this.#sent = text;
    this.#cancel?.();
    this.#cancel = clock.timer(sampleMs, async () => {
      // An error is ignored, because a proxy that does not answer has a report of its own.
      await this.#sample().catch(() => {});
      if (this.#cancel !== undefined) this.#goOn();
    });
  }

  async #sample(): Promise<void> {
    const { clock, state, answers } = this.#options;
    const { sites, tasks } = state() ?? {};
    const routes = [...(sites?.values() ?? [])].flatMap(({ host, routes: own }) =>
      own.map((one) => ({ ...one, host })),
    );
    const counted = routes.length === 0 ? {} : await answers();
    const served = new Set<string>();
    if (routes.length > 0) for (const { active, serviceId } of tasks?.values() ?? []) if (active) served.add(serviceId);
    const tallies: RouteTally[] = [];
    const streaks = new Map<string, Streak>();
    const problems: NetworkProblem[] = [];
    for (const route of routes) {
      const address = routeAddress(route);
      const [before, after] = [getOwn(this.#counted, address), getOwn(counted, address)];
      // The first sample only sets the base, because the proxy may be older than this daemon. A
      // count can also fall, because a new proxy counts from 0.
      const sample = answerCounts((name) => (before && after ? Math.max(0, after[name] - before[name]) : 0));
      const { serviceId } = route;
      // Without a task the proxy answers 503 itself. The service is then stopped or down, and must
      // not come back with a warning.
      if (!served.has(serviceId) || !this.#served.has(serviceId)) continue;
      if (countAll(sample) > 0) tallies.push({ serviceId, address, answers: countAll(sample), errors: sample['5xx'] });
      const streak = streakAfter(this.#streaks.get(address), sample, clock.monotonic());
      if (streak === undefined) continue;
      streaks.set(address, streak);
      if (streak.errors >= errorsMin && streak.until - streak.since >= lastingMs)
        problems.push({ kind: 'answers', serviceId, message: `route ${address} answers mostly with 5xx` });
    }
    const hasChanged = JSON.stringify(problems) !== JSON.stringify(this.#problems);
    this.#counted = counted;
    this.#served = served;
    this.#samples.push({ at: clock.monotonic(), tallies });
    this.#streaks = streaks;
    this.#problems = problems;
    if (hasChanged) this.#handlers.emit();
  }
}
