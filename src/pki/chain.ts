/** The order of a site's certificates: TLS 1.2 asks that each signs the one before it. */
import { X509Certificate } from 'node:crypto';
import { quote } from '../lib/text.ts';
import type { Issued } from '../model/routes/certificate.ts';
import { certificatesIn } from './facts.ts';

function signs(issuer: X509Certificate, certificate: X509Certificate): boolean {
  return certificate.issuer === issuer.subject && certificate.verify(issuer.publicKey);
}

/** Lists `first` and the chain of its issuers, as far as `others` has them. */
export function pathFrom(first: X509Certificate, others: readonly X509Certificate[]): readonly X509Certificate[] {
  const rest = others.filter((other) => other.fingerprint256 !== first.fingerprint256);
  const issuer = rest.find((other) => signs(other, first));
  return [first, ...(issuer === undefined ? [] : pathFrom(issuer, rest))];
}

/**
 * Caches the results, because every listing of routes needs them, and stored objects are immutable.
 */
const missing = new WeakMap<Issued, string | undefined>();

/**
 * Returns the quoted name of the issuer that the chain lacks, if any. A chain may end below its
 * root, but not at the leaf.
 */
export function missingIssuer(issued: Issued): string | undefined {
  if (missing.has(issued)) return missing.get(issued);
  const [leaf, ...others] = certificatesIn(issued.chainPem).map((text) => new X509Certificate(text));
  const path = leaf === undefined ? [] : pathFrom(leaf, others);
  const last = path.at(-1);
  const hasLooseEnd = others.some(({ subject }) => !path.some((link) => link.subject === subject));
  const isBroken = last !== undefined && !signs(last, last) && (last === leaf || hasLooseEnd);
  missing.set(issued, isBroken ? quote(String(last.issuer).replaceAll('\n', ', '), 200) : undefined);
  return missing.get(issued);
}
