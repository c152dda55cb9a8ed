/**
 * When to order, to renew and to try again. The numbers keep within the rate limits of Let's
 * Encrypt (letsencrypt.org/docs/rate-limits). Pure.
 */
import { between, type Random } from '../../lib/random.ts';
import type { AcmeAccount, Certificate, Issued } from '../../model/routes/certificate.ts';
import type { RenewalWindow } from './acme.ts';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
export const dayMs = 24 * hourMs;
/**
 * The period of the longest rate limit. A stored time that lies further ahead comes from a clock
 * that was wrong.
 */
export const waitMaxMs = 7 * dayMs;
/** The first wait after a failed order. A name may fail only five validations in an hour. */
const failedOrderMs = 15 * minuteMs;
/**
 * The longest wait between two attempts for a host without a certificate. It is short, because the
 * host's owner may be mending the cause now.
 */
const awaitedMaxMs = 30 * minuteMs;
/**
 * How many failures in a row get the short wait of `awaitedMaxMs`: as many as fill a week. The
 * waits must then grow, because the CA blocks a name after 1,152 failures in a row.
 */
const awaitedFailuresMax = (7 * dayMs) / awaitedMaxMs;
/**
 * How many orders the cluster places in a period. An account may have 300 orders in three hours,
 * and one attempt can cost two.
 */
export const orderBudget = { count: 150, periodMs: 3 * hourMs };

function lifeAt({ notBefore, notAfter }: Issued, share: number): number {
  return Math.floor(notBefore + (notAfter - notBefore) * share);
}

export const usualRenewal = (issued: Issued) => lifeAt(issued, 2 / 3);
export const latestRenewal = (issued: Issued) => lifeAt(issued, 5 / 6);

/**
 * Converts a `Retry-After` header, which has seconds or a date, to a bounded wait in ms. Returns 0
 * if the header is absent.
 */
export function retryAfterMs(header: string | undefined, now: number): number {
  const ms = /^\d+$/.test(header ?? '') ? Number(header) * 1000 : Date.parse(header ?? '') - now;
  return clamp(ms || 0, 0, waitMaxMs);
}

export interface Failure {
  /** Whether the CA was only unreachable or busy, which counts against no rate limit. */
  readonly isPassing: boolean;
  readonly retryAfter?: string | undefined;
}

/** Whether the host has no valid certificate from the CA at `directory`. */
export function lacksCertificate({ issued, origin }: Certificate, directory: string, now: number): boolean {
  return issued === undefined || origin !== directory || issued.notAfter <= now;
}

/** Lists the times of the orders that count against `orderBudget`. */
export function listRecentOrders({ orderTimes = [] }: AcmeAccount, now: number): readonly number[] {
  return orderTimes.filter((at) => Math.abs(now - at) < orderBudget.periodMs);
}

interface Attempted {
  readonly record: Certificate;
  readonly account: AcmeAccount;
  readonly settings: { readonly directory: string; readonly key: string };
}

/**
 * Returns when to try again after a failure. A host without a certificate waits less, but only
 * while half the budget of orders is left, so that many failing hosts cannot delay a renewal.
 */
export function nextRetry({ record, account, settings }: Attempted, failure: Failure, now: number) {
  const before = record.retry?.settings === settings.key ? record.retry.failures : 0;
  const isAwaited = lacksCertificate(record, settings.directory, now) && before < awaitedFailuresMax;
  const hasSpareOrders = listRecentOrders(account, now).length < orderBudget.count / 2;
  const [firstMs, usualMaxMs] = failure.isPassing ? [10_000, hourMs] : [failedOrderMs, 6 * hourMs];
  const lastMs = isAwaited && hasSpareOrders ? awaitedMaxMs : usualMaxMs;
  const earliest = now + Math.max(firstMs, retryAfterMs(failure.retryAfter, now));
  return {
    failures: before + 1,
    earliest,
    at: Math.max(earliest, now + Math.min(firstMs * 2 ** before, lastMs)),
    settings: settings.key,
  };
}

/**
 * Returns when a new certificate is to be renewed, and when to ask the CA for its renewal window.
 */
export function firstSchedule(issued: Issued, settings: string, now: number) {
  const lifeMs = issued.notAfter - issued.notBefore;
  const renewAt = usualRenewal(issued);
  // Renewals keep a distance even if a wrong clock finds each new certificate old, because a name
  // gets only five certificates a week.
  const at = now + Math.min(waitMaxMs / 4, lifeMs / 3);
  const retry = renewAt < at ? { failures: 0, earliest: at, at, settings } : undefined;
  return { renewAt, retry, advice: { askAt: now + Math.min(hourMs, lifeMs / 10) } };
}

/**
 * Applies the CA's renewal window: returns when to renew, and when to ask again. A time is drawn
 * once for each window: drawing at every answer would favour early ones.
 */
export function advised(
  { issued, advice }: Certificate,
  { start, end, retryAfter }: Partial<RenewalWindow>,
  random: Random,
  now: number,
): Pick<Certificate, 'advice' | 'renewAt'> {
  const askAt = now + clamp(retryAfterMs(retryAfter, now) || 6 * hourMs, minuteMs, dayMs);
  const isKnown = start === advice?.start && end === advice?.end;
  if (issued === undefined || start === undefined || end === undefined || isKnown)
    return { advice: { ...advice, askAt } };
  return { advice: { start, end, askAt }, renewAt: Math.min(between(random, start, end), latestRenewal(issued)) };
}

/** Returns the pause before the next poll. The pause is short at first, while a user is waiting. */
export function pollMs(waitedMs: number): number {
  return clamp(waitedMs / 4, 1000, 30_000);
}

function clamp(value: number, low: number, high: number): number {
  return Math.min(Math.max(value, low), high);
}
