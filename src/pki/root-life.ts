/** When a root certificate of our own is valid. */
import { validityOf } from './renewal.ts';

const dayMs = 24 * 3600_000;
const rootLifeMs = 20 * 365 * dayMs;
/**
 * A root is valid this long before it was made, so that it stays valid when a clock that was ahead
 * is corrected. A clock that has lost its battery shows a still earlier time, and so its manager
 * signs nothing.
 */
const rootBackdateMs = 5 * 365 * dayMs;

/** Returns the validity of a root that is made now, in ms since the epoch. */
export function chooseRootValidity(now: number): { readonly notBefore: number; readonly notAfter: number } {
  return { notBefore: now - rootBackdateMs, notAfter: now + rootLifeMs };
}

/**
 * Finds when a root was made, in ms since the epoch. A certificate records no such time, so a root
 * of another span, such as a user's own, counts from the start of its validity.
 */
export function findRootCreation(certPem: string): number {
  const { from, until } = validityOf(certPem);
  return until - from === rootBackdateMs + rootLifeMs ? from + rootBackdateMs : from;
}
