/**
 * A node proves its identity for a renewal with its last certificate and a signature over the
 * request. Unlike TLS authentication, this proof also works when the certificate has expired, and
 * when another manager forwards the request.
 */
import { sign, verify, X509Certificate } from 'node:crypto';
import { ClusterError } from '../lib/errors.ts';
import { type Subject, subjectOf } from './certificate.ts';
import { certificatesIn, isTrusted } from './facts.ts';

export interface Proof {
  readonly certPem: string;
  /** Made with the certificate's key, in base64. */
  readonly signature: string;
}

/** A node that was given a certificate by this cluster. */
export interface ProvenNode extends Subject {
  /** When that certificate ends or ended, ms since the epoch. */
  readonly until: number;
}

const certificateCharsMax = 16_384;

export function prove(
  csrPem: string,
  { certPem, keyPem }: { readonly certPem: string; readonly keyPem: string },
): Proof {
  return { certPem, signature: sign('sha256', signedText(csrPem), keyPem).toString('base64') };
}

/**
 * Verifies a proof and returns its node. The certificate may have expired. Errors:
 * `unauthenticated`.
 */
export function provenNode(csrPem: string, { certPem, signature }: Proof, rootPem: string): ProvenNode {
  // OpenSSL also reads blocks with other labels. The certificate that is judged must be the one
  // that names the node.
  const chain = certPem.length <= certificateCharsMax ? certificatesIn(certPem) : [];
  const certificate = read(chain[0]);
  const until = Date.parse(certificate.validTo);
  const isSigned = verify('sha256', signedText(csrPem), certificate.publicKey, Buffer.from(signature, 'base64'));
  if (!isSigned || !isTrusted(chain.join(''), rootPem, until - 1))
    throw new ClusterError('unauthenticated', 'the certificate is not of this cluster, or not of this node');
  return { ...subjectOf(certificate), until };
}

function read(certPem: string | undefined): X509Certificate {
  try {
    if (certPem !== undefined) return new X509Certificate(certPem);
  } catch {
    // An unreadable proof counts as none.
  }
  throw new ClusterError('invalid', 'certificate is malformed');
}

/**
 * Returns the text that a proof signs. The text begins with its purpose, so that no other signature
 * of the key, such as in TLS, is a valid proof.
 */
function signedText(csrPem: string): Buffer {
  return Buffer.from(`tscluster certificate request\n${csrPem}`);
}
