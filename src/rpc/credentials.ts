/** TLS 1.3 between nodes, mutual except for joining nodes. */
import { createSecureContext } from 'node:tls';
import { ChannelCredentials } from '@grpc/grpc-js';

export interface TlsIdentity {
  readonly caPem: string;
  readonly certPem: string;
  readonly keyPem: string;
}

/** The name that a dialer requires in a manager's certificate. */
export const managerServerName = 'swarm-manager';

export function clientCredentials(identity: TlsIdentity): ChannelCredentials {
  return ChannelCredentials.createFromSecureContext(createSecureContext(contextOf(identity)));
}

/**
 * Makes the credentials of a node without a certificate, which verify the server against `caPem`.
 */
export function anonymousCredentials(caPem: string): ChannelCredentials {
  return ChannelCredentials.createFromSecureContext(createSecureContext({ ca: caPem, minVersion: 'TLSv1.3' }));
}

/**
 * Makes credentials that verify nothing. Use them only to fetch the root certificate, which the
 * caller then pins by the digest in its join token.
 */
export function unverifiedCredentials(): ChannelCredentials {
  return ChannelCredentials.createFromSecureContext(createSecureContext({ minVersion: 'TLSv1.3' }), {
    rejectUnauthorized: false,
  });
}

/** TLS options for both clients and servers. */
export function contextOf(identity: TlsIdentity) {
  return { ca: identity.caPem, cert: identity.certPem, key: identity.keyPem, minVersion: 'TLSv1.3' as const };
}
