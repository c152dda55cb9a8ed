import { X509Certificate } from 'node:crypto';
import { fraction, type Random } from '../lib/random.ts';

/**
 * Draws the time to renew a certificate, in ms since the epoch. It is a random point in 50–80 % of
 * the validity, so that nodes of one age do not all come at once.
 */
export function renewalTime(certPem: string, random: Random): number {
  const { from, until } = validityOf(certPem);
  return from + (until - from) * (0.5 + 0.3 * fraction(random));
}

/** Returns when the certificate's validity begins and ends, in ms since the epoch. */
export function validityOf(certPem: string): { readonly from: number; readonly until: number } {
  const certificate = new X509Certificate(certPem);
  return { from: Date.parse(certificate.validFrom), until: Date.parse(certificate.validTo) };
}
