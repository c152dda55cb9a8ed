/** Gives every route with TLS a certificate, and renews it. See `design/certificates.md`. */
import type { Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import { acmeAccountId, certificateId } from '../../model/routes/certificate.ts';
import type { Route } from '../../model/routes/route.ts';
import { changesRouting, clusterRoutes } from '../../model/routes/routing.ts';
import type { Internet } from '../internet.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Store } from '../store/port.ts';
import { acmeSettings, Orders, type Step } from './orders.ts';
import { dueChanges } from './records.ts';

export interface CertificateOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Absent: nothing is ordered. */
  readonly internet?: Internet | undefined;
}

/** The most hosts whose steps wait for an answer from the Internet at the same time. */
const stepsMax = 8;
/**
 * The most changes of records in one run. Each change may create a key, which blocks the event
 * loop.
 */
const choresPerRun = 4;
/**
 * How long a new host's order waits, so that the host reaches every proxy first: the CA may ask any
 * proxy.
 */
const settleMs = 2000;
/** The longest sleep of the loop. Timers do not count the time in which a machine is suspended. */
const sleepMaxMs = 3600_000;

/**
 * The leader's loop that keeps the records of certificates, and takes the steps of their orders.
 */
export class Certificates extends CommitLoop {
  readonly #options: CertificateOptions;
  readonly #stopping = new AbortController();
  readonly #orders: Orders | undefined;
  /** The steps that are under way, by host. */
  readonly #steps = new Map<string, Promise<void>>();
  #pausedUntil = new Map<string, number>();

  constructor(options: CertificateOptions) {
    const { internet } = options;
    super({
      ...options,
      name: 'certificates',
      doing: 'keeping the certificates of routes',
      record: (events) => events.some(changesRouting),
      run: () => this.#run(),
    });
    this.#options = options;
    this.#orders = internet && new Orders({ ...options, internet, signal: this.#stopping.signal });
  }

  override async stop(): Promise<void> {
    this.#stopping.abort();
    await Promise.all([super.stop(), ...this.#steps.values()]);
  }

  async #run(): Promise<void> {
    const { store, clock } = this.#options;
    const now = clock.now();
    const sites = new Map<string, Route>();
    for (const { route } of clusterRoutes(store.view)) if (route.tls !== 'off') sites.set(route.host, route);
    const all = [...dueChanges(store.view, sites, now, this.#orders !== undefined)];
    const steps = this.#nextSteps(
      [...sites.values()].filter(({ tls }) => tls === 'auto'),
      now,
    );
    for (const { host, at, take } of steps.toSorted((a, b) => a.at - b.at)) {
      if (at <= now && this.#steps.size < stepsMax) this.#steps.set(host, this.#take(host, take));
    }
    const later = [...all, ...steps].map(({ at }) => at).filter((at) => at > now);
    this.wakeAt(later.length === 0 ? undefined : later.reduce((a, b) => Math.min(a, b), now + sleepMaxMs));
    // The commit of these changes triggers the next run, which takes the remaining ones.
    const due = all.filter(({ at }) => at <= now).slice(0, choresPerRun);
    if (due.length > 0) await store.transact((tx) => due.map(({ write }) => write(tx)));
  }

  #nextSteps(routes: readonly Route[], now: number): (Step & { readonly host: string })[] {
    const { view } = this.#options.store;
    const account = view.get('certificate', acmeAccountId)?.account;
    const settings = acmeSettings(view);
    this.#pausedUntil = new Map(routes.map(({ host }) => [host, this.#pausedUntil.get(host) ?? now + settleMs]));
    return [...this.#pausedUntil].flatMap(([host, until]) => {
      const record = view.get('certificate', certificateId('auto', host));
      if (record === undefined || account === undefined || this.#steps.has(host)) return [];
      const step = this.#orders?.next({ host, record, account, settings });
      return step === undefined ? [] : { ...step, host, at: Math.max(step.at, until) };
    });
  }

  async #take(host: string, take: Step['take']): Promise<void> {
    const { clock, log } = this.#options;
    const pauseMs = await take().catch((error: unknown) => {
      if (!this.isStopped) log.warn('ordering a certificate', { host, error: messageOf(error) });
      return 10_000;
    });
    this.#pausedUntil.set(host, clock.now() + pauseMs);
    this.#steps.delete(host);
    this.trigger();
  }
}
