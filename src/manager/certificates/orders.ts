/** The steps by which one host gets its certificates from the CA. Each step stores its result. */
import { abortable } from '../../lib/abortable.ts';
import type { Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Random } from '../../lib/random.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { type AcmeAccount, acmeAccountId, type Certificate, type Order } from '../../model/routes/certificate.ts';
import { externalAccountIn } from '../../model/routes/routing.ts';
import { routeSettings, whyNotOrdered } from '../../model/routes/settings.ts';
import { isWildcard } from '../../model/routes/wildcard.ts';
import type { ClusterView } from '../../model/view.ts';
import { generateKey } from '../../pki/certificate.ts';
import { readSite } from '../../pki/site.ts';
import type { Internet } from '../internet.ts';
import type { Store } from '../store/port.ts';
import { AcmeClient, AcmeRefusal, type Progress } from './acme.ts';
import { isAnswered, whyUndelegated } from './delegation.ts';
import { whyUnreached } from './reach.ts';
import { type Patch, patch } from './records.ts';
import {
  advised,
  dayMs,
  firstSchedule,
  lacksCertificate,
  listRecentOrders,
  nextRetry,
  orderBudget,
  pollMs,
  retryAfterMs,
  waitMaxMs,
} from './timing.ts';

/**
 * How long an order waits while the host does not seem to lead to this cluster. The order is placed
 * after this time anyway, because some networks cannot reach their own address.
 */
const unreachedDelayMs = 15 * 60_000;
/**
 * For this long, a host that has an address but does not answer is not reported: its proxy may
 * still be starting.
 */
const startingMs = 10_000;
/** How long the proxies get to open port 53, before the leader asks them. */
const openingMs = 2_000;
/**
 * How long a challenge waits for its value to show in DNS. It then starts anyway, because some
 * networks cannot reach their own address.
 */
const unseenValueMs = 30_000;
const checkLimitMs = 10_000;
const requestLimitMs = 90_000;
/**
 * How long a replica of the CA's database may lag before the error is shown (`usualLagMs`), and
 * before the order is given up (`lagMaxMs`).
 */
const usualLagMs = 30_000;
const lagMaxMs = 10 * 60_000;
/**
 * The longest pause between two polls of an order. ZeroSSL asks for a pause of a day while it
 * validates.
 */
const pollMaxMs = 2 * 60_000;
/**
 * How many characters of a CA's error are stored. Let's Encrypt ends the error for a blocked name
 * with the link that unblocks the name, at about 500 characters.
 */
const errorCharsMax = 1_000;
const unusableChain = 'unusableChain';

export interface OrderOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly internet: Internet;
  /** Ends the steps under way. */
  readonly signal: AbortSignal;
}

export interface Step {
  /** When the step is due, by the wall clock. */
  readonly at: number;
  /**
   * Takes the step, and resolves with the pause before the host's next step, in ms. Errors: those
   * of the store.
   */
  readonly take: () => Promise<number>;
}

export function acmeSettings(view: ClusterView) {
  const labels = view.cluster()?.spec.Labels;
  const directory = routeSettings.acmeDirectory.read(labels);
  const email = routeSettings.acmeEmail.read(labels);
  const secret = view.secretByName(routeSettings.acmeEab.read(labels));
  return { directory, email, external: externalAccountIn(secret), key: [directory, email, secret?.id].join(' ') };
}

interface Site {
  readonly host: string;
  readonly record: Certificate;
  readonly account: AcmeAccount;
  readonly settings: ReturnType<typeof acmeSettings>;
}

export class Orders {
  readonly #options: OrderOptions;
  /** Serializes the work on the ACME account, which all hosts share. */
  readonly #accountWork = new SerialQueue();
  readonly #startedAt: number;

  constructor(options: OrderOptions) {
    this.#options = options;
    this.#startedAt = options.clock.now();
  }

  /** Returns the host's next step and its time. Undefined: nothing can be done. */
  next(site: Site): Step | undefined {
    const { host, record, settings } = site;
    const now = this.#options.clock.now();
    const error = whyNotOrdered(host, settings.directory);
    const needsDns = isWildcard(host) && error === undefined && needsCertificate(site, now);
    if (needsDns !== (record.isDnsOpen ?? false)) return { at: 0, take: () => this.#switchDns(site, needsDns) };
    if (error !== undefined)
      return error === record.error
        ? undefined
        : { at: 0, take: () => this.#write(site, { error, unreached: undefined }) };
    const { order, retry: stored, issued, advice, renewAt = 0 } = record;
    const retry = stored?.settings === settings.key && stored.at <= now + waitMaxMs ? stored : { at: 0, earliest: 0 };
    if (order?.directory === settings.directory)
      return { at: retry.at, take: () => this.#attempt(site, () => this.#advance(site, order)) };
    // A host that did not lead here is checked without the back-off, which is needless once the
    // user has corrected DNS.
    const checkAt = record.unreached === undefined ? retry.at : retry.earliest;
    if (issued === undefined || lacksCertificate(record, settings.directory, now))
      return { at: checkAt, take: () => this.#checkAndOrder(site, retry.at) };
    // No visitor uses a wildcard's record and port, so only a check shows that one is gone.
    if (needsDns) return { at: checkAt, take: () => this.#checkAndOrder(site, retry.at, issued.chainPem) };
    const askAt = advice === undefined || advice.askAt > now + dayMs ? 0 : advice.askAt;
    if (askAt < renewAt && now < renewAt) return { at: askAt, take: () => this.#askForWindow(site, issued.chainPem) };
    return {
      at: Math.max(renewAt, retry.at),
      take: () => this.#attempt(site, () => this.#order(site, issued.chainPem)),
    };
  }

  /** Tells the proxies to answer for a wildcard's challenge name, or to stop that. */
  async #switchDns(site: Site, isOpen: boolean): Promise<number> {
    await this.#write(site, { isDnsOpen: isOpen || undefined, unreached: undefined });
    return isOpen ? openingMs : 0;
  }

  async #checkAndOrder(site: Site, retryAt: number, replacedPem?: string): Promise<number> {
    const { internet, clock, random } = this.#options;
    const { host, account } = site;
    const miss = await this.#limited(checkLimitMs, (signal) =>
      isWildcard(host)
        ? whyUndelegated({ internet, random, host, expected: account.thumbprint }, signal)
        : whyUnreached(internet, host, account.thumbprint, signal),
    );
    const now = clock.now();
    const since = Math.min(site.record.unreached?.since ?? now, now);
    const unreached = miss && {
      since,
      ...(miss.hasAddress && now - since < startingMs ? {} : { reason: miss.reason }),
    };
    await this.#write(site, { unreached });
    if (unreached !== undefined && now < Math.max(since + unreachedDelayMs, retryAt)) return pollMs(now - since);
    return this.#attempt(site, () => this.#order(site, replacedPem));
  }

  async #order(site: Site, replacedPem?: string): Promise<number> {
    const client = this.#client(site);
    const account = await this.#accountWork.run(() => this.#register(client, site));
    const pauseMs = await this.#accountWork.run(() => this.#spendOrder());
    if (pauseMs > 0) {
      await this.#write(site, {
        error: `waits for its turn: the cluster places ${orderBudget.count} orders in three hours`,
      });
      return pauseMs;
    }
    const url = await client.order(account, site.host, replacedPem);
    const order = { url, keyPem: generateKey(), directory: site.settings.directory, at: this.#options.clock.now() };
    const { retry } = site.record;
    return this.#write(site, { order, error: undefined, retry: retry && { ...retry, at: 0, earliest: 0 } });
  }

  async #advance(site: Site, order: Order): Promise<number> {
    const { clock } = this.#options;
    if (await this.#awaitsValue(site, order)) return pollMs(0);
    const client = this.#client(site);
    const account = await this.#accountWork.run(() => this.#register(client, site));
    const progress = await client.advance(account, site.host, order).catch((error: unknown): Progress => {
      if (error instanceof AcmeRefusal && error.mayBeLag && ageOf(order, clock.now()) < usualLagMs) return {};
      throw error;
    });
    const now = clock.now();
    if (progress.chainPem === undefined) return this.#keepOpen(site, order, progress);
    const issued = delivered(order.keyPem + progress.chainPem, site.host);
    const cleared = { order: undefined, error: undefined, unreached: undefined, isExpiring: undefined };
    return this.#write(site, {
      ...cleared,
      isDnsOpen: undefined,
      issued,
      origin: order.directory,
      ...firstSchedule(issued, site.settings.key, now),
    });
  }

  /**
   * Whether a wildcard's challenge has to wait for its value to reach a proxy. One proxy is enough,
   * since the others refuse the CA's query. A new leader waits anew, as it may be the first to send
   * the value.
   */
  async #awaitsValue({ host }: Site, { dns, isChallenged, finalizedAt }: Order): Promise<boolean> {
    const { internet, clock, random } = this.#options;
    if (dns === undefined || isChallenged || finalizedAt !== undefined) return false;
    if (Math.abs(clock.now() - Math.max(dns.at, this.#startedAt)) >= unseenValueMs) return false;
    const trial = { internet, random, host, expected: dns.value };
    return !(await this.#limited(checkLimitMs, (signal) => isAnswered(trial, signal).catch(() => false)));
  }

  async #keepOpen(site: Site, before: Order, { reached, dnsValue, reason, retryAfter }: Progress): Promise<number> {
    const now = this.#options.clock.now();
    const order: Order = {
      ...before,
      ...(dnsValue !== undefined && { dns: { value: dnsValue, at: now } }),
      ...(reached === 'challenged' && { isChallenged: true }),
      ...(reached === 'finalized' && { finalizedAt: before.finalizedAt ?? now }),
    };
    if (ageOf(order, now) > dayMs) throw new AcmeRefusal({ detail: 'the order is still open after a day' });
    await this.#write(site, { order, error: reason?.slice(0, errorCharsMax) });
    return Math.max(pollMs(ageOf(order, now)), Math.min(retryAfterMs(retryAfter, now), pollMaxMs));
  }

  async #askForWindow(site: Site, chainPem: string): Promise<number> {
    const { random, clock } = this.#options;
    // If the CA does not answer, the stored time of the renewal stays.
    const window = await this.#client(site)
      .renewalWindow(chainPem)
      .catch((error: unknown) => ({ retryAfter: error instanceof AcmeRefusal ? error.retryAfter : undefined }));
    return this.#write(site, advised(site.record, window ?? {}, random, clock.now()));
  }

  /** Runs `act`. If it fails, stores the error with the time of the next attempt. */
  async #attempt(site: Site, act: () => Promise<number>): Promise<number> {
    try {
      return await act();
    } catch (error) {
      const isForgotten = error instanceof AcmeRefusal && error.type === 'accountDoesNotExist';
      if (isForgotten) await this.#changeAccount(({ registration: _, ...account }) => account);
      const refusal = error instanceof AcmeRefusal && !isForgotten ? error : undefined;
      const isPassing =
        refusal === undefined || refusal.isPassing || outlasts(site.record.order, refusal, this.#options.clock.now());
      const failure = { isPassing, retryAfter: refusal?.retryAfter };
      return this.#write(site, {
        ...(failure.isPassing ? {} : { order: undefined }),
        error: messageOf(error).slice(0, errorCharsMax),
        retry: nextRetry(site, failure, this.#options.clock.now()),
      });
    }
  }

  /**
   * Registers the account or updates its email address if needed, and returns the account's URL.
   */
  async #register(client: AcmeClient, { settings: { directory, email, external } }: Site): Promise<string> {
    const stored = this.#options.store.view.get('certificate', acmeAccountId)?.account?.registration;
    const known = stored?.directory === directory ? stored : undefined;
    if (known?.email === email) return known.url;
    if (known !== undefined) await client.setEmail(known.url, email);
    const registration = { ...(known ?? (await client.register(email, external))), directory, email };
    await this.#changeAccount((account) => ({ ...account, registration }));
    return registration.url;
  }

  /**
   * Counts one order against the budget. Returns 0, or how many ms to wait if the budget is used
   * up. The write to the store also stops a deposed leader.
   */
  async #spendOrder(): Promise<number> {
    const now = this.#options.clock.now();
    let pauseMs = 0;
    await this.#changeAccount((account) => {
      const recent = listRecentOrders(account, now);
      pauseMs = recent.length < orderBudget.count ? 0 : Math.min(...recent) + orderBudget.periodMs - now;
      return pauseMs > 0 ? account : { ...account, orderTimes: [...recent, now] };
    });
    return pauseMs;
  }

  #changeAccount(change: (account: AcmeAccount) => AcmeAccount): Promise<void> {
    return this.#options.store.transact((tx) => {
      const account = tx.get('certificate', acmeAccountId)?.account;
      if (account !== undefined) patch(tx, acmeAccountId, { account: change(account) });
    });
  }

  /**
   * Saves the changes, unless an earlier write whose outcome was unknown has been committed during
   * the step.
   */
  async #write({ record: { id, order, issued } }: Site, changes: Patch): Promise<0> {
    this.#options.signal.throwIfAborted();
    await this.#options.store.transact((tx) => {
      const now = tx.get('certificate', id);
      if (now !== undefined && now.order?.keyPem === order?.keyPem && now.issued?.keyPem === issued?.keyPem)
        patch(tx, id, changes);
    });
    return 0;
  }

  #client({ settings: { directory }, account: { keyPem } }: Site): AcmeClient {
    const { internet } = this.#options;
    return new AcmeClient({
      directory,
      keyPem,
      send: (request) => this.#limited(requestLimitMs, (signal) => abortable(internet.send(request, signal), signal)),
    });
  }

  async #limited<T>(limitMs: number, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { clock, signal } = this.#options;
    signal.throwIfAborted();
    const limit = new AbortController();
    const abort = () => limit.abort(new Error(`no answer within ${limitMs / 1000} s`));
    const cancel = clock.timer(limitMs, abort);
    signal.addEventListener('abort', abort);
    try {
      return await work(limit.signal);
    } finally {
      cancel();
      signal.removeEventListener('abort', abort);
    }
  }
}

/** Whether the host waits for its first certificate from this CA, or for a renewal that is due. */
function needsCertificate({ record, settings: { directory } }: Site, now: number): boolean {
  const { order, renewAt = 0 } = record;
  return order?.directory === directory || lacksCertificate(record, directory, now) || renewAt <= now;
}

function ageOf({ at, finalizedAt = at }: Order, now: number): number {
  return now - finalizedAt;
}

/**
 * Whether the order stays open despite the refusal. A name gets only five certificates a week, so
 * an order whose certificate may be signed already is kept for a whole day.
 */
function outlasts(order: Order | undefined, refusal: AcmeRefusal, now: number): boolean {
  if (order === undefined) return false;
  if (order.finalizedAt === undefined) return refusal.mayBeLag && ageOf(order, now) < lagMaxMs;
  const hasOrderFailed = refusal.status === 200 && refusal.type !== unusableChain;
  return !hasOrderFailed && ageOf(order, now) < dayMs;
}

function delivered(pem: string, host: string) {
  try {
    return readSite(pem, host);
  } catch (error) {
    throw new AcmeRefusal({ type: unusableChain, detail: `an unusable chain: ${messageOf(error)}` });
  }
}
