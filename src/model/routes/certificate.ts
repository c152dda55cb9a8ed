/**
 * The table `certificate`. Its private keys are protected like secrets, and no API answer has them.
 */
import type { StoreObject } from '../store-object.ts';

export const certificateSources = ['auto', 'own', 'internal'] as const;
export type CertificateSource = (typeof certificateSources)[number];

/**
 * Returns the id of a host's certificate from one source. A host keeps the certificate of one
 * source while it uses another, so going back needs no new order.
 */
export function certificateId(source: CertificateSource, host: string): string {
  return `${source}:${host}`;
}

/** The id of the root behind `tls: internal`. That object has only `issued`. */
export const internalRootId = 'root';
/** The id of the ACME account. That object has only `account`. */
export const acmeAccountId = 'account';

/** All times are ms since the epoch. */
export interface Certificate extends StoreObject {
  readonly host?: string;
  readonly issued?: Issued;
  /** What `issued` came from: the URL of an ACME directory, or the id of a secret. */
  readonly origin?: string;
  readonly renewAt?: number;
  /** When the CA wants the certificate renewed (RFC 9773), and when to ask again. */
  readonly advice?: { readonly start?: number; readonly end?: number; readonly askAt: number };
  /** The order is stored before the CA signs, so that the next leader can finish it. */
  readonly order?: Order;
  /** Why there is no certificate, or no newer one. */
  readonly error?: string;
  readonly retry?: {
    readonly failures: number;
    /** The end of the back-off. */
    readonly at: number;
    /** The earliest retry that the CA's limits allow. */
    readonly earliest: number;
    /** The ACME settings of the failed attempt. A change of the settings ends the wait. */
    readonly settings: string;
  };
  /** The host does not lead to the proxy, as far as the leader can see. */
  readonly unreached?: { readonly since: number; readonly reason?: string };
  /** A wildcard needs its first or its next certificate, so the proxies listen on port 53. */
  readonly isDnsOpen?: true;
  /** Less than a sixth of the certificate's lifetime is left. */
  readonly isExpiring?: true;
  readonly account?: AcmeAccount;
}

export interface Order {
  readonly url: string;
  readonly keyPem: string;
  readonly directory: string;
  readonly at: number;
  /** The text that the CA expects in DNS for a wildcard, and when it was stored. */
  readonly dns?: { readonly value: string; readonly at: number };
  /** The CA was asked to validate. Let's Encrypt does not show that, and counts each request. */
  readonly isChallenged?: true;
  /** From this time on, the CA is signing or has signed. */
  readonly finalizedAt?: number;
}

export interface Issued {
  /** Only certificates, the host's first, without blank lines. */
  readonly chainPem: string;
  /** PKCS#8. */
  readonly keyPem: string;
  readonly issuer: string;
  readonly notBefore: number;
  readonly notAfter: number;
}

/** One key serves every CA, so the proxies' answer to challenges never changes. */
export interface AcmeAccount {
  readonly keyPem: string;
  /** RFC 7638, in base64url. */
  readonly thumbprint: string;
  readonly registration?: {
    readonly directory: string;
    readonly url: string;
    readonly email: string;
    /** The URL of the CA's terms of service. */
    readonly terms?: string;
  };
  /** When the recent orders began. */
  readonly orderTimes?: readonly number[];
}
