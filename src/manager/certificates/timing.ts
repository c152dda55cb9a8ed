/**
 * When to order, to renew and to try again. The numbers keep within the rate limits of Let's
 * Encrypt (letsencrypt.org/docs/rate-limits). Pure.
 */
import { between, type Random } from '../../lib/random.ts';
import type { Certificate, Issued } from '../../model/certificate.ts';
import type { RenewalWindow } from './acme.ts';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
export const dayMs = 24 * hourMs;
/** The longest rate limit. A later time in the store comes from a clock that was wrong. */
export const waitMaxMs = 7 * dayMs;
/** A name may fail five validations in an hour. */
const failedOrderMs = 15 * minuteMs;
/** An account may have 300 orders in three hours, and one attempt can cost two. */
export const orderBudget = { count: 150, periodMs: 3 * hourMs };

function lifeAt({ notBefore, notAfter }: Issued, share: number): number {
  return Math.floor(notBefore + (notAfter - notBefore) * share);
}

export const usualRenewal = (issued: Issued) => lifeAt(issued, 2 / 3);
export const latestRenewal = (issued: Issued) => lifeAt(issued, 5 / 6);

/** Converts a `Retry-After`, which has seconds or a date, to a bounded wait. It is 0 if absent. */
export function retryAfterMs(header: string | undefined, now: number): number {
  const ms = /^\d+$/.test(header ?? '') ? Number(header) * 1000 : Date.parse(header ?? '') - now;
  return clamp(ms || 0, 0, waitMaxMs);
}

export interface Failure {
  /** The CA was away or busy, which counts against no limit. */
  readonly isPassing: boolean;
  readonly retryAfter?: string | undefined;
}

export function nextRetry({ retry }: Certificate, failure: Failure, settings: string, now: number) {
  const before = retry?.settings === settings ? retry.failures : 0;
  const [firstMs, lastMs] = failure.isPassing ? [10_000, hourMs] : [failedOrderMs, 6 * hourMs];
  const earliest = now + Math.max(firstMs, retryAfterMs(failure.retryAfter, now));
  return {
    failures: before + 1,
    earliest,
    at: Math.max(earliest, now + Math.min(firstMs * 2 ** before, lastMs)),
    settings,
  };
}

/** Returns when a new certificate is to be renewed, and when to ask the CA for advice on that. */
export function firstSchedule(issued: Issued, settings: string, now: number) {
  const lifeMs = issued.notAfter - issued.notBefore;
  const renewAt = usualRenewal(issued);
  // A name gets five certificates a week, even if a wrong clock finds each of them old.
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

/** Returns the pause before the next poll. It is short at first, when a user waits. */
export function pollMs(waitedMs: number): number {
  return clamp(waitedMs / 4, 1000, 30_000);
}

function clamp(value: number, low: number, high: number): number {
  return Math.min(Math.max(value, low), high);
}
