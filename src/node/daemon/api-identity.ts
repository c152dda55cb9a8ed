/**
 * The server certificate of the remote API. Each manager signs its own with the root key from the
 * store and keeps it in memory. No client can request such a certificate.
 */
import type { Clock } from '../../lib/clock.ts';
import { desiredCertificate, signerOf } from '../../manager/ca/rotation.ts';
import type { NodeBackend } from '../../model/messages/control.ts';
import { issueApiCertificate } from '../../pki/api-certificate.ts';
import { createRequest, generateKey } from '../../pki/certificate.ts';
import type { TlsIdentity } from '../../rpc/credentials.ts';
import type { DaemonOptions } from '../daemon-options.ts';
import { hostOf, ownAddresses, portOf } from '../member/system.ts';

const lifeMs = 30 * 24 * 3600_000;

export interface ApiIdentityOptions {
  readonly node: NodeBackend;
  readonly clock: Clock;
  /** Host names and addresses that clients may dial, as they are now. */
  readonly names: () => readonly string[];
}

/**
 * Returns a function that gives the API's identity, or undefined on a worker. The identity is
 * cached until the root or a name changes, or half of its lifetime has passed.
 */
export function apiIdentity({ node, clock, names }: ApiIdentityOptions): () => TlsIdentity | undefined {
  let made: { readonly identity: TlsIdentity; readonly from: string; readonly until: number } | undefined;
  return () => {
    const cluster = node.manager()?.view.cluster();
    if (cluster === undefined) return undefined;
    const signer = signerOf(cluster.rootCa);
    const { trustRoot: caPem } = desiredCertificate(cluster.rootCa);
    const now = clock.now();
    const from = [caPem, ...names()].join('\n');
    if (made?.from === from && now < made.until) return made.identity;
    const keyPem = generateKey();
    const certPem = issueApiCertificate(signer, {
      csrPem: createRequest(keyPem),
      clusterId: cluster.id,
      nodeId: node.info().nodeId,
      names: names(),
      now,
      lifeMs,
    });
    made = { identity: { caPem, certPem: certPem + signer.crossPem, keyPem }, from, until: now + lifeMs / 2 };
    return made.identity;
  };
}

export type ApiAddressOptions = Pick<DaemonOptions, 'apiAddr' | 'apiNames' | 'hostname'>;

/** Lists every name and address of this host, and those that its operator named for clients. */
export function apiNames({ apiAddr = '', apiNames, hostname }: ApiAddressOptions): readonly string[] {
  const own = [hostOf(apiAddr), hostname, 'localhost', '127.0.0.1', '::1', ...ownAddresses()];
  return [...new Set([...apiNames, ...own])].filter((name) => name !== '' && !isWildcard(name));
}

/** Computes `NodeInfo.apiAddr`: `HOST:PORT`, or `:PORT` for a wildcard host. */
export function shownApiAddr({ apiAddr, apiNames: [name] }: ApiAddressOptions): string | undefined {
  if (apiAddr === undefined) return undefined;
  const host = name ?? hostOf(apiAddr);
  const shown = isWildcard(host) ? '' : host.includes(':') ? `[${host}]` : host;
  return `${shown}:${portOf(apiAddr)}`;
}

function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || host === '::';
}
