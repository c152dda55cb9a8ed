/**
 * Reads certificates: their issuer, their chain to a root, and the fields that nodes report and
 * Docker's API shows.
 */
import { X509Certificate } from 'node:crypto';
import type { NodeCertificate } from '../model/objects.ts';
import { issuerNameOf } from './issue.ts';

/** An issuer's name and public key, as DER in base64. */
export type Issuer = Pick<NodeCertificate, 'issuerName' | 'issuerKey'>;

/** Splits a PEM text into its certificates, in their order. */
export function certificatesIn(pem: string): readonly string[] {
  return (pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).map((text) => `${text}\n`);
}

/** Returns the name and key by which a root appears as the issuer of what it signs. */
export function issuerOfRoot(rootPem: string): Issuer {
  const root = new X509Certificate(rootPem);
  return { issuerName: issuerNameOf(root).toString('base64'), issuerKey: keyOf(root) };
}

/**
 * Reads what a node reports of its certificate: the issuer, the roots and the validity. `certPem`
 * is the node's certificate followed by its intermediates. `caPem` has the trusted roots.
 */
export function certificateFacts({
  certPem,
  caPem,
}: {
  readonly certPem: string;
  readonly caPem: string;
}): NodeCertificate {
  const [own, ...others] = certificatesIn(`${certPem}\n${caPem}`).map((pem) => new X509Certificate(pem));
  if (own === undefined) throw new Error('no certificate');
  const issuer = others.find((other) => isSignedBy(own, other));
  return {
    issuerName: issuerNameOf(own).toString('base64'),
    issuerKey: issuer === undefined ? '' : keyOf(issuer),
    trustRoot: caPem,
    validFrom: Date.parse(own.validFrom),
    expiresAt: Date.parse(own.validTo),
  };
}

function keyOf(certificate: X509Certificate): string {
  return certificate.publicKey.export({ type: 'spki', format: 'der' }).toString('base64');
}

/**
 * Whether the first certificate of `chain` chains to one of `roots` at `now`, directly or through
 * the others.
 */
export function isTrusted(chain: string, roots: string, now: number): boolean {
  const isValid = (one: X509Certificate) => Date.parse(one.validFrom) <= now && now < Date.parse(one.validTo);
  const [own, ...between] = certificatesIn(chain).map((pem) => new X509Certificate(pem));
  if (own === undefined || !isValid(own)) return false;
  const trusted = certificatesIn(roots).map((pem) => new X509Certificate(pem));
  // An intermediate may have expired: a node still keeps it after a root rotation.
  const path = [own, ...between.filter((one) => isValid(one) && isSignedBy(own, one))];
  return path.some((one) => trusted.some((root) => isValid(root) && isSignedBy(one, root)));
}

function isSignedBy(certificate: X509Certificate, signer: X509Certificate): boolean {
  return signer.ca && certificate.checkIssued(signer) && certificate.verify(signer.publicKey);
}
