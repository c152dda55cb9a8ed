/**
 * Node certificates and their signing requests. Structures are encoded with node-forge, keys are
 * ECDSA P-256 and every signature is made by node:crypto (RSA in JavaScript would block the event
 * loop for 19 ms).
 *
 * A node's identity is its certificate's subject: CN = node id, OU = `swarm-manager` or
 * `swarm-worker`, O = cluster id (SwarmKit's scheme), and how often the node was demoted before, if
 * ever. A request's own subject is ignored; only its key is used.
 */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  verify,
  X509Certificate,
} from 'node:crypto';
import { ClusterError } from '../lib/errors.ts';
import type { NodeRole } from '../model/spec.ts';
import { parseAddress } from '../model/values/ip.ts';
import {
  type Asn1,
  asn1,
  bitString,
  children,
  derOf,
  encodeName,
  extension,
  fromDer,
  integer,
  objectId,
  pem,
  publicKeyInfo,
  sequence,
  signed,
  stringValue,
  toDer,
} from './der.ts';
import { type Authority, backdateMs, holderOf, issue } from './issue.ts';

const oid = {
  commonName: '2.5.4.3',
  organization: '2.5.4.10',
  organizationalUnit: '2.5.4.11',
  dnQualifier: '2.5.4.46',
  basicConstraints: '2.5.29.19',
  keyUsage: '2.5.29.15',
  extendedKeyUsage: '2.5.29.37',
  subjectAltName: '2.5.29.17',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
} as const;

export interface Subject {
  readonly nodeId: string;
  readonly role: NodeRole;
  readonly clusterId: string;
  /** How often the node had been demoted when it got the certificate; absent: never. */
  readonly demotions?: number;
}

/** Generates a P-256 key, as PKCS#8 PEM. */
export function generateKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
}

/** Creates a certificate signing request (PKCS#10) that proves possession of `keyPem`. */
export function createRequest(keyPem: string): string {
  const key = createPrivateKey(keyPem);
  const request = signed(key, () =>
    sequence([
      integer('\x00'),
      encodeName([{ type: oid.commonName, value: 'tscluster node' }]),
      publicKeyInfo(createPublicKey(key)),
      asn1.create(asn1.Class.CONTEXT_SPECIFIC, 0, true, []),
    ]),
  );
  return pem('CERTIFICATE REQUEST', request);
}

/** Verifies a request's signature and returns its public key. Errors: `invalid`. */
export function requestKey(csrPem: string): KeyObject {
  try {
    const [info, , signature] = children(fromDer(derOf(csrPem)));
    const [, , spki] = children(info);
    if (info === undefined || spki === undefined) throw new Error('request is too short');
    const key = createPublicKey({ key: toDer(spki), format: 'der', type: 'spki' });
    if (key.asymmetricKeyType !== 'ec') throw new Error('key is not ECDSA');
    const signatureBytes = Buffer.from(stringValue(signature).slice(1), 'binary');
    if (!verify('sha256', toDer(info), key, signatureBytes)) throw new Error('signature does not match');
    return key;
  } catch (cause) {
    throw new ClusterError('invalid', 'certificate signing request is malformed', { cause });
  }
}

export interface NodeCertificateRequest extends Subject {
  readonly csrPem: string;
  readonly now: number;
  readonly lifeMs: number;
}

/**
 * Issues a node certificate for both ends of TLS. SANs are the role and the id, so that a dialer
 * can insist on a manager.
 */
export function issueNodeCertificate(authority: Authority, request: NodeCertificateRequest): string {
  const unit = roleUnit(request.role);
  return issueLeaf(authority, {
    ...request,
    unit,
    commonName: request.nodeId,
    ...(request.demotions === undefined ? {} : { qualifier: String(request.demotions) }),
    usages: ['serverAuth', 'clientAuth'],
    names: [unit, request.nodeId, ...(request.role === 'manager' ? ['swarm-ca'] : [])],
  });
}

/** A certificate that the root signs. It expires with the root at the latest. */
export interface LeafRequest {
  readonly csrPem: string;
  readonly clusterId: string;
  readonly unit: string;
  readonly commonName: string;
  /** Distinguishes the certificate from earlier ones of the same name. */
  readonly qualifier?: string;
  /** The ends of a TLS connection at which the certificate is valid. */
  readonly usages: readonly ('serverAuth' | 'clientAuth')[];
  /** Host names and IP addresses under which a dialer accepts the certificate. */
  readonly names: readonly string[];
  readonly now: number;
  readonly lifeMs: number;
}

export function issueLeaf(authority: Authority, request: LeafRequest): string {
  const root = new X509Certificate(authority.certPem);
  return issue({
    issuer: holderOf(root),
    signer: createPrivateKey(authority.keyPem),
    subject: {
      name: encodeName([
        { type: oid.organization, value: request.clusterId },
        { type: oid.organizationalUnit, value: request.unit },
        { type: oid.commonName, value: request.commonName },
        ...(request.qualifier === undefined ? [] : [{ type: oid.dnQualifier, value: request.qualifier }]),
      ]),
      keyId: undefined,
    },
    publicKey: requestKey(request.csrPem),
    notBefore: request.now - backdateMs,
    notAfter: Math.min(request.now + request.lifeMs, Date.parse(root.validTo)),
    extensions: [
      extension(oid.keyUsage, true, bitString('\x05\xa0')), // digitalSignature, keyEncipherment
      extension(oid.extendedKeyUsage, false, sequence(request.usages.map((usage) => objectId(oid[usage])))),
      extension(oid.basicConstraints, true, sequence([])),
      ...(request.names.length === 0
        ? []
        : [extension(oid.subjectAltName, false, sequence(request.names.map(generalName)))]),
    ],
  });
}

/**
 * Encodes a subject's alternative name (RFC 5280 §4.2.1.6): a name as text, an address as its
 * bytes.
 */
function generalName(name: string): Asn1 {
  const address = parseAddress(name);
  if (address === undefined) return asn1.create(asn1.Class.CONTEXT_SPECIFIC, 2, false, name);
  const bytes = Buffer.from(address.value.toString(16).padStart(address.family === 4 ? 8 : 32, '0'), 'hex');
  return asn1.create(asn1.Class.CONTEXT_SPECIFIC, 7, false, bytes.toString('binary'));
}

export function roleUnit(role: NodeRole): string {
  return role === 'manager' ? 'swarm-manager' : 'swarm-worker';
}

/**
 * Returns the node that a certificate names. The signature is not checked. Errors:
 * `unauthenticated`.
 */
export function subjectOf(cert: X509Certificate): Subject {
  const fields = new Map(
    cert.subject.split('\n').map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]),
  );
  const unit = fields.get('OU');
  const nodeId = fields.get('CN');
  const clusterId = fields.get('O');
  if (nodeId === undefined || clusterId === undefined || (unit !== 'swarm-manager' && unit !== 'swarm-worker')) {
    throw new ClusterError('unauthenticated', 'certificate does not name a node of a cluster');
  }
  const demotions = fields.get('dnQualifier');
  return {
    nodeId,
    clusterId,
    role: unit === 'swarm-manager' ? 'manager' : 'worker',
    ...(demotions === undefined ? {} : { demotions: Number(demotions) }),
  };
}
