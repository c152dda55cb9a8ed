/** The structure that root, cross-signed and node certificates share (X.509, RFC 5280). */
import { createHash, type KeyObject, randomBytes, X509Certificate } from 'node:crypto';
import {
  type Asn1,
  asn1,
  children,
  extension,
  fromDer,
  integer,
  octets,
  pem,
  publicKeyInfo,
  sequence,
  signed,
  stringValue,
  time,
  toDer,
} from './der.ts';

/** A root that signs: its certificate and key. */
export interface Authority {
  readonly certPem: string;
  readonly keyPem: string;
}

/** A certificate's name and the id of its key, as others refer to them. */
export interface Holder {
  readonly name: Asn1;
  /** Absent in a root without a subject key identifier. */
  readonly keyId: Buffer | undefined;
}

export interface Issue {
  readonly issuer: Holder;
  readonly signer: KeyObject;
  readonly subject: Holder;
  readonly publicKey: KeyObject;
  readonly notBefore: number;
  readonly notAfter: number;
  readonly extensions: readonly Asn1[];
}

const oid = { subjectKeyId: '2.5.29.14', authorityKeyId: '2.5.29.35' } as const;
/**
 * A certificate other than a root is valid this long before it was issued, for nodes whose clocks
 * are behind.
 */
export const backdateMs = 3600_000;

export function issue({ issuer, signer, subject, publicKey, notBefore, notAfter, extensions }: Issue): string {
  const own = subject.keyId ?? keyIdOf(publicKey);
  const authority = issuer.keyId === undefined ? [] : [authorityKeyId(issuer.keyId)];
  const certificate = signed(signer, (algorithm) =>
    sequence([
      asn1.create(asn1.Class.CONTEXT_SPECIFIC, 0, true, [integer('\x02')]),
      integer(serialNumber()),
      algorithm(),
      issuer.name,
      sequence([time(notBefore), time(notAfter)]),
      subject.name,
      publicKeyInfo(publicKey),
      asn1.create(asn1.Class.CONTEXT_SPECIFIC, 3, true, [
        sequence([...extensions, extension(oid.subjectKeyId, false, octets(own)), ...authority]),
      ]),
    ]),
  );
  return pem('CERTIFICATE', certificate);
}

/** Derives a key's identifier: the leftmost 160 bits of a SHA-256, as RFC 7093 has it. */
export function keyIdOf(key: KeyObject): Buffer {
  return createHash('sha256')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest()
    .subarray(0, 20);
}

export function holderOf(certificate: X509Certificate): Holder {
  const keyId = extensionOf(certificate, oid.subjectKeyId);
  return {
    name: bodyOf(certificate).subject,
    keyId: keyId === undefined ? undefined : Buffer.from(stringValue(keyId), 'binary'),
  };
}

/** Returns the name of the certificate's issuer, in DER. */
export function issuerNameOf(certificate: X509Certificate): Buffer {
  return toDer(bodyOf(certificate).issuer);
}

/** Returns the value of an extension, or undefined if the certificate does not have it. */
export function extensionOf(certificate: X509Certificate, id: string): Asn1 | undefined {
  const found = bodyOf(certificate).extensions.find((one) => asn1.derToOid(stringValue(one[0])) === id);
  return found === undefined ? undefined : fromDer(Buffer.from(stringValue(found.at(-1)), 'binary'));
}

function bodyOf({ raw }: X509Certificate) {
  const [, , , issuer, , subject, , ...rest] = children(children(fromDer(raw))[0]);
  if (issuer === undefined || subject === undefined) throw new Error('certificate is too short');
  const extensions = rest.find(({ type }) => type === 3);
  return {
    issuer,
    subject,
    extensions: extensions === undefined ? [] : children(children(extensions)[0]).map(children),
  };
}

function authorityKeyId(keyId: Buffer): Asn1 {
  const value = asn1.create(asn1.Class.CONTEXT_SPECIFIC, 0, false, keyId.toString('binary'));
  return extension(oid.authorityKeyId, false, sequence([value]));
}

/**
 * Draws a serial number of 16 random bytes, positive and without leading zeros as DER demands (RFC
 * 5280 §4.1.2.2).
 */
function serialNumber(): string {
  const bytes = randomBytes(16);
  bytes.writeUInt8((bytes.readUInt8(0) & 0x3f) | 0x40, 0);
  return bytes.toString('binary');
}
