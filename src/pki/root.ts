/**
 * The cluster's root certificate, generated or supplied by a user. During a rotation it cross-signs
 * the next one. Two roots need different names, because OpenSSL picks the first root with the
 * issuer's name, whatever its key.
 */
import { createPrivateKey, createPublicKey, type KeyObject, X509Certificate } from 'node:crypto';
import { ClusterError, invalid } from '../lib/errors.ts';
import { generateKey } from './certificate.ts';
import {
  type Asn1,
  asn1,
  bitString,
  children,
  encodeName,
  extension,
  schemeOf,
  sequence,
  stringValue,
  toDer,
} from './der.ts';
import { certificatesIn } from './facts.ts';
import { type Authority, extensionOf, holderOf, issue, keyIdOf } from './issue.ts';
import { chooseRootValidity } from './root-life.ts';

const dayMs = 24 * 3600_000;
const remainingMinMs = 365 * dayMs;
const oid = {
  commonName: '2.5.4.3',
  keyUsage: '2.5.29.15',
  basicConstraints: '2.5.29.19',
  nameConstraints: '2.5.29.30',
  extendedKeyUsage: '2.5.29.37',
} as const;

/** Creates a new root: P-256, 20 years, with a name that no other has. */
export function createAuthority(now: number, keyPem = generateKey(), prefix = 'swarm-ca'): Authority {
  const signer = createPrivateKey(keyPem);
  const publicKey = createPublicKey(signer);
  const keyId = keyIdOf(publicKey);
  const name = encodeName([{ type: oid.commonName, value: `${prefix}-${keyId.toString('hex', 0, 5)}` }]);
  const self = { name, keyId };
  const validity = chooseRootValidity(now);
  const certPem = issue({ issuer: self, subject: self, signer, publicKey, ...validity, extensions: caExtensions() });
  return { certPem, keyPem };
}

/**
 * Signs the root `nextPem` with `current`, so that nodes which trust only `current` accept the next
 * root's certificates.
 */
export function crossSign(current: Authority, nextPem: string): string {
  const [issuer, next] = [new X509Certificate(current.certPem), new X509Certificate(nextPem)];
  return issue({
    issuer: holderOf(issuer),
    signer: createPrivateKey(current.keyPem),
    subject: holderOf(next),
    publicKey: next.publicKey,
    notBefore: Math.max(Date.parse(issuer.validFrom), Date.parse(next.validFrom)),
    notAfter: Math.min(Date.parse(issuer.validTo), Date.parse(next.validTo)),
    extensions: caExtensions(),
  });
}

/** Checks and normalises a root that a user supplies. Errors: `invalid`, with the reason. */
export function readAuthority({ certPem, keyPem }: Authority, now: number): Authority {
  const certificate = readRoot(certPem);
  const key = readKey(keyPem, certificate);
  if (!certificate.checkIssued(certificate) || !certificate.verify(certificate.publicKey))
    throw invalid('signing CA certificate is not signed by itself: only root certificates can be trusted');
  if (!certificate.ca) throw invalid('signing CA certificate is not that of a CA (CA:TRUE, keyCertSign)');
  if (isLimited(certificate))
    throw invalid(
      'signing CA certificate is restricted: make one without pathlen:0, name constraints and extended key usage',
    );
  if (Date.parse(certificate.validFrom) > now) throw invalid('signing CA certificate is not valid yet');
  if (Date.parse(certificate.validTo) < now + remainingMinMs)
    throw invalid('signing CA certificate expires too soon: it must be valid for at least one more year');
  return { certPem: certificate.toString(), keyPem: key };
}

/** Parses a PEM text that must be exactly one certificate. Errors: `invalid`. */
export function readRoot(certPem: string): X509Certificate {
  const all = certificatesIn(certPem);
  if (all.length !== 1)
    throw invalid(`signing CA certificate must be exactly one certificate in PEM, not ${all.length}`);
  try {
    return new X509Certificate(all[0] ?? '');
  } catch (cause) {
    throw new ClusterError('invalid', 'signing CA certificate could not be read: it is damaged', { cause });
  }
}

/**
 * Says whether two roots share their key or their name, and so could be mistaken for each other.
 */
export function areAlike(onePem: string, otherPem: string): 'key' | 'name' | undefined {
  const [one, other] = [new X509Certificate(onePem), new X509Certificate(otherPem)];
  if (one.publicKey.equals(other.publicKey)) return 'key';
  return toDer(holderOf(one).name).equals(toDer(holderOf(other).name)) ? 'name' : undefined;
}

/**
 * Checks that the key is of a supported type and belongs to `certificate`, and returns it as PKCS#8
 * PEM. Errors: `invalid`.
 */
export function readKey(keyPem: string, certificate: X509Certificate): string {
  let key: KeyObject;
  try {
    key = createPrivateKey(keyPem);
  } catch (cause) {
    throw new ClusterError('invalid', 'signing CA key could not be read: it must be a PEM key without a passphrase', {
      cause,
    });
  }
  if (schemeOf(key) === undefined)
    throw invalid('signing CA key must be ECDSA (P-256, P-384, P-521), or RSA with 2048 bits or more');
  if (!certificate.checkPrivateKey(key)) throw invalid('signing CA key does not belong to the signing CA certificate');
  return key.export({ type: 'pkcs8', format: 'pem' }).toString();
}

/**
 * Whether the root has a restriction that the cluster cannot work with. `pathlen:0` forbids an
 * intermediate certificate. Name constraints may forbid the nodes' names, and an extended key usage
 * may forbid nodes to act as both servers and clients.
 */
function isLimited(certificate: X509Certificate): boolean {
  const [, pathLength] = children(extensionOf(certificate, oid.basicConstraints) ?? sequence([]));
  const others = [oid.nameConstraints, oid.extendedKeyUsage].some((id) => extensionOf(certificate, id) !== undefined);
  return others || (pathLength !== undefined && stringValue(pathLength) === '\x00');
}

function caExtensions(): Asn1[] {
  const isCa = asn1.create(asn1.Class.UNIVERSAL, asn1.Type.BOOLEAN, false, '\xff');
  return [
    extension(oid.basicConstraints, true, sequence([isCa])),
    extension(oid.keyUsage, true, bitString('\x01\x06')), // keyCertSign, cRLSign
  ];
}
