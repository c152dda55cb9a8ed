/**
 * Certificates for remote access to the API. The cluster's root signs them like node certificates,
 * but no kind of certificate can be used as another. An access certificate is valid for clients
 * only, an API certificate for servers only. Neither names a node, which the port between nodes
 * requires (`subjectOf`).
 */
import { X509Certificate } from 'node:crypto';
import { issueLeaf } from './certificate.ts';
import type { Authority } from './issue.ts';
import { isNodeName } from './node-names.ts';

interface ApiCertificateRequest {
  readonly csrPem: string;
  readonly clusterId: string;
  readonly now: number;
  readonly lifeMs: number;
}

/**
 * Issues a client certificate for a user. It contains no host name, and nothing that the user
 * chose.
 */
export function issueAccessCertificate(
  authority: Authority,
  request: ApiCertificateRequest & { readonly id: string },
): string {
  return issueLeaf(authority, {
    ...request,
    unit: 'tscluster-access',
    commonName: request.id,
    usages: ['clientAuth'],
    names: [],
  });
}

/**
 * Issues the server certificate of a manager's API. Clients trust its owner as a manager, so
 * issuing one takes the root key, and no call between nodes returns one.
 */
export function issueApiCertificate(
  authority: Authority,
  request: ApiCertificateRequest & { readonly nodeId: string; readonly names: readonly string[] },
): string {
  return issueLeaf(authority, {
    ...request,
    unit: 'tscluster-api',
    commonName: request.nodeId,
    usages: ['serverAuth'],
    names: request.names.filter((name) => !isNodeName(name)),
  });
}

/** Returns the certificate's SHA-256 fingerprint, as Node.js writes it. */
export function fingerprintOf(certPem: string): string {
  return new X509Certificate(certPem).fingerprint256;
}
