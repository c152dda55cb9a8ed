/**
 * Explains a bad certificate. TLS ends such a connection before the daemon can say why, so the
 * client has to.
 */
import { messageOf } from '../lib/errors.ts';
import { minuteText } from '../lib/text.ts';
import { type Address, formatAddress } from './address.ts';
import { CertificateError } from './errors.ts';

export const renewalAdvice =
  'With full access, "tscluster access ls" prints the command that creates a new one with the same rights.';

/** OpenSSL's codes for a chain that does not lead to the client's root. */
const otherRootCodes: readonly unknown[] = [
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'CERT_SIGNATURE_FAILURE',
];

/** Returns the error for a broken connection, if the certificate explains it. */
export function blameCertificate(address: Address, cause: unknown, now: number): CertificateError | undefined {
  if (address.kind !== 'tcp' || !address.tls?.cert) return undefined;
  const blame = (reason: string, sent: boolean) =>
    new CertificateError(`Cannot use the tscluster daemon at ${formatAddress(address)}: ${reason}. ${renewalAdvice}`, {
      sent,
      cause: new Error(reason, { cause }),
    });
  if (cause instanceof Error && 'code' in cause && otherRootCodes.includes(cause.code))
    return blame(
      `this access certificate is of another root, as after "tscluster ca --rotate", or of another cluster: ${messageOf(cause)}`,
      false,
    );
  // TLS has parsed the certificate already, so it is well-formed. Most commands need no crypto, so
  // that module is loaded only here.
  const { validTo } = new (process.getBuiltinModule('node:crypto').X509Certificate)(address.tls.cert);
  const end = new Date(validTo);
  // The daemon also ends open connections at that moment, so the request may have arrived.
  return now >= end.getTime()
    ? blame(`this access certificate expired on ${minuteText(end.getTime())}`, true)
    : undefined;
}
