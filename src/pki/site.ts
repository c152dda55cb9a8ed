/** The certificates that browsers see. */
import { createPrivateKey, createPublicKey, X509Certificate } from 'node:crypto';
import { invalid } from '../lib/errors.ts';
import { printable, quote } from '../lib/text.ts';
import type { Issued } from '../model/routes/certificate.ts';
import { createRequest, generateKey, issueLeaf } from './certificate.ts';
import { pathFrom } from './chain.ts';
import {
  type Asn1,
  asn1,
  children,
  extension,
  integer,
  objectId,
  publicKeyInfo,
  schemeOf,
  sequence,
  signed,
  stringValue,
} from './der.ts';
import { certificatesIn } from './facts.ts';
import { extensionOf } from './issue.ts';
import { createAuthority } from './root.ts';

const internalLifeMs = 90 * 24 * 3600_000;
/** The most bytes of a chain and its key together, because a proxy takes both in one message. */
const pemBytesMax = 16_000;
const oid = { subjectAltName: '2.5.29.17', authorityKeyId: '2.5.29.35', extensionRequest: '1.2.840.113549.1.9.14' };

/**
 * Reads a chain and its key, in any order, and encodes them anew, so that no other text reaches a
 * proxy. Errors: `invalid`; they show nothing of the key.
 */
export function readSite(pem: string, host?: string): Issued {
  const texts = certificatesIn(pem);
  if (texts.length === 0 && pem.includes('\0'))
    throw invalid('it has no certificate in PEM: convert PKCS#12 or DER with openssl, and save text as UTF-8');
  if (texts.length === 0) throw invalid('it has no certificate in PEM: join the chain and its key in one file');
  if (texts.length < pem.split('BEGIN CERTIFICATE-').length - 1) throw invalid('a certificate in it is cut off');
  const keyText = /-----BEGIN (?:RSA |EC )?PRIVATE KEY-----[^-]+-----END [A-Z ]+-----/.exec(pem)?.[0];
  if (keyText === undefined)
    throw invalid('it has no key in PEM without a passphrase: join the chain and its key in one file');
  if (texts.join('').length + keyText.length > pemBytesMax)
    throw invalid(`chain and key have more than ${pemBytesMax} bytes`);
  const key = undamaged('its key', () => createPrivateKey(inLines(keyText)));
  const chain = undamaged('a certificate in it', () => texts.map((text) => new X509Certificate(inLines(text))));
  if (schemeOf(key) === undefined)
    throw invalid('its key must be ECDSA (P-256, P-384, P-521), or RSA with 2048 bits or more');
  // A file may have a renewed certificate beside the old one.
  const leaves = chain
    .filter((one) => one.checkPrivateKey(key))
    .toSorted((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  const leaf = leaves.find((one) => host === undefined || covers(one, host)) ?? leaves[0];
  const issuers = chain.filter((one) => !leaves.includes(one));
  if (leaf === undefined) throw invalid('its key does not belong to its certificate');
  if (host !== undefined && !covers(leaf, host))
    throw invalid(
      `its certificate is not for ${host}: its names (subjectAltName) are ${quote(leaf.subjectAltName?.replaceAll('DNS:', '') ?? '', 200)}`,
    );
  const [notBefore, notAfter] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)];
  if (!(notBefore < notAfter)) throw invalid('its certificate is valid at no time');
  const issuer = /^O=(.+)/m.exec(leaf.issuer) ?? /^CN=(.+)/m.exec(leaf.issuer);
  return {
    chainPem: [...new Set([...pathFrom(leaf, issuers), ...issuers].map(String))].join(''),
    keyPem: key.export({ type: 'pkcs8', format: 'pem' }).toString(),
    issuer: printable(issuer?.[1]?.replaceAll('\\,', ',') ?? 'an unnamed CA').slice(0, 64),
    notBefore,
    notAfter,
  };
}

/**
 * Restores the lines of a PEM block. OpenSSL refuses PEM that was indented, or joined into one
 * line.
 */
function inLines(pem: string): string {
  const [, begin, body = '', end] = pem.split('-----');
  return `-----${begin}-----\n${body.trim().replaceAll(/\s+/g, '\n')}\n-----${end}-----\n`;
}

function undamaged<T>(what: string, read: () => T): T {
  try {
    return read();
  } catch {
    throw invalid(`${what} is damaged`);
  }
}

/**
 * Whether the certificate is valid for the host. The common name does not count, because browsers
 * ignore it.
 */
function covers(leaf: X509Certificate, host: string): boolean {
  return leaf.checkHost(host, { subject: 'never', partialWildcards: false }) !== undefined;
}

/**
 * Creates the root that signs the certificates of `internal` routes. The cluster's root must not
 * sign them, because clients of the API trust every server that it signs.
 */
export function createInternalRoot(now: number): Issued {
  const { certPem, keyPem } = createAuthority(now, generateKey(), 'tscluster-internal');
  return readSite(certPem + keyPem);
}

export function issueSite(root: Issued, host: string, now: number, lifeMs = internalLifeMs): Issued {
  const keyPem = generateKey();
  const subject = { clusterId: 'tscluster', unit: 'site', commonName: host.slice(0, 64), names: [host] };
  const request = { ...subject, csrPem: createRequest(keyPem), usages: ['serverAuth'], now, lifeMs } as const;
  return readSite(issueLeaf({ certPem: root.chainPem, keyPem: root.keyPem }, request) + keyPem);
}

/**
 * Creates the signing request for a host, as PKCS#10 in DER. It has no subject, because a common
 * name holds only 64 characters.
 */
export function siteRequest(keyPem: string, host: string): Buffer {
  const key = createPrivateKey(keyPem);
  const tagged = (tag: number, value: string | Asn1[]) =>
    asn1.create(asn1.Class.CONTEXT_SPECIFIC, tag, Array.isArray(value), value);
  const names = sequence([extension(oid.subjectAltName, true, sequence([tagged(2, host)]))]);
  const attribute = sequence([
    objectId(oid.extensionRequest),
    asn1.create(asn1.Class.UNIVERSAL, asn1.Type.SET, true, [names]),
  ]);
  return signed(key, () =>
    sequence([integer('\0'), sequence([]), publicKeyInfo(createPublicKey(key)), tagged(0, [attribute])]),
  );
}

/**
 * Returns the id by which a CA is asked when to renew the certificate (RFC 9773 §4.1). Undefined:
 * the certificate does not name its issuer's key.
 */
export function renewalId(chainPem: string): string | undefined {
  const leaf = new X509Certificate(chainPem);
  const keyId = children(extensionOf(leaf, oid.authorityKeyId) ?? sequence([])).find(({ type }) => type === 0);
  if (keyId === undefined) return undefined;
  // DER puts a zero before a first bit that is set.
  const serial = Buffer.from(leaf.serialNumber.replace(/^(?=[89A-F])/, '00'), 'hex');
  return `${Buffer.from(stringValue(keyId), 'binary').toString('base64url')}.${serial.toString('base64url')}`;
}
