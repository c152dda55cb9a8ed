/**
 * A client of ACME (RFC 8555) with renewal information (RFC 9773). The client keeps no state of an
 * order, so any leader can continue an order from the order's URL.
 */
import { createHash, createHmac, createPublicKey, sign } from 'node:crypto';
import { defined } from '../../lib/defined.ts';
import { asList, isRecord } from '../../lib/record.ts';
import { printable } from '../../lib/text.ts';
import type { Order } from '../../model/routes/certificate.ts';
import type { ExternalAccount } from '../../model/routes/routing.ts';
import { isWildcard } from '../../model/routes/wildcard.ts';
import { renewalId, siteRequest } from '../../pki/site.ts';
import type { WebAnswer, WebRequest } from '../internet.ts';

type Json = Readonly<Record<string, unknown>>;

const nonceAttemptsMax = 10;

/**
 * The CA has refused a request. `status` is 200 if the request succeeded but the order has failed.
 */
export class AcmeRefusal extends Error {
  /** Such as `rateLimited`. */
  readonly type: string;
  readonly status: number;
  readonly retryAfter: string | undefined;

  constructor(problem: unknown, answer?: WebAnswer) {
    const { type, detail } = objectOf(problem);
    super(`the CA answered: ${typeof detail === 'string' ? printable(detail) : `status ${answer?.status}`}`);
    this.type = typeof type === 'string' ? type.replace(/.*:/, '') : '';
    this.status = answer?.status ?? 200;
    this.retryAfter = answer?.header('retry-after');
  }

  /** Whether the same request may succeed later. */
  get isPassing(): boolean {
    return this.status >= 500 || this.status === 429 || ['badNonce', 'orderNotReady'].includes(this.type);
  }

  /**
   * Whether the refusal may come from a replica of the CA's database that lags. Let's Encrypt reads
   * from replicas, which for a moment lack a new object, or show a state for which the next request
   * is refused.
   */
  get mayBeLag(): boolean {
    return this.status === 404 || ['malformed', 'orderNotReady'].includes(this.type);
  }
}

export interface AcmeOptions {
  readonly send: (request: WebRequest) => Promise<WebAnswer>;
  readonly directory: string;
  /** The private key of the ACME account. */
  readonly keyPem: string;
}

export interface Progress {
  readonly chainPem?: string;
  readonly reached?: 'challenged' | 'finalized';
  /** The text that the proxies must have in DNS before the challenge can start. */
  readonly dnsValue?: string;
  readonly retryAfter?: string | undefined;
  /** What the CA says has gone wrong, though the order is still open. */
  readonly reason?: string | undefined;
}

export interface RenewalWindow {
  readonly start: number;
  readonly end: number;
  readonly retryAfter: string | undefined;
}

/**
 * Sends requests to one CA. The parameter `account` of each method is the URL that `register` has
 * returned.
 */
export class AcmeClient {
  readonly #options: AcmeOptions;
  #resources: Json | undefined;
  #nonce: string | undefined;

  constructor(options: AcmeOptions) {
    this.#options = options;
  }

  /** Finds the key's account, or creates it. */
  async register(email: string, external?: ExternalAccount): Promise<{ url: string; terms?: string }> {
    const { newAccount, meta } = await this.#directory();
    const { termsOfService, externalAccountRequired } = objectOf(meta);
    if (externalAccountRequired === true && external === undefined)
      throw new Error('the CA needs an external account: see --acme-eab of "tscluster update"');
    const externalAccountBinding =
      external &&
      jws({ alg: 'HS256', kid: external.id, url: newAccount }, jwkOf(this.#options.keyPem), (data) =>
        createHmac('sha256', Buffer.from(external.key, 'base64url')).update(data).digest(),
      );
    const answer = await this.#post(undefined, newAccount, {
      termsOfServiceAgreed: true,
      contact: contactOf(email),
      externalAccountBinding,
    });
    const terms = typeof termsOfService === 'string' ? printable(termsOfService.slice(0, 300)) : undefined;
    return { url: urlOf(answer.header('location')), ...defined({ terms }) };
  }

  async setEmail(account: string, email: string): Promise<void> {
    await this.#post(account, account, { contact: contactOf(email) });
  }

  /**
   * Places an order, and returns its URL. An order that names the chain which it replaces is exempt
   * from rate limits.
   */
  async order(account: string, host: string, replacedPem?: string): Promise<string> {
    const { newOrder, renewalInfo } = await this.#directory();
    const replaces = renewalInfo === undefined || replacedPem === undefined ? undefined : renewalId(replacedPem);
    try {
      const answer = await this.#post(account, newOrder, { identifiers: [{ type: 'dns', value: host }], replaces });
      return urlOf(answer.header('location'));
    } catch (error) {
      // Try again without `replaces`: an order that no leader has stored may have replaced the
      // chain already, and CAs differ in the error by which they say so.
      if (replaces === undefined || !(error instanceof AcmeRefusal) || [429, 503].includes(error.status)) throw error;
      return this.order(account, host);
    }
  }

  /** Takes the next step of an order. The last step returns the certificate chain. */
  async advance(account: string, host: string, stored: Order): Promise<Progress> {
    const { url, keyPem, dns, isChallenged, finalizedAt } = stored;
    const order = await this.#post(account, url);
    const { status, certificate, finalize, authorizations, error } = jsonOf(order);
    const isFinalized = finalizedAt !== undefined;
    if (status === 'valid' && isFinalized) return { chainPem: (await this.#post(account, certificate)).body };
    if (status === 'valid' || status === 'processing') return { ...waiting(order, error), reached: 'finalized' };
    // A finalized order that still looks open comes from a replica of the CA's database that lags.
    if (isFinalized && (status === 'ready' || status === 'pending')) return waiting(order, error);
    if (status === 'ready') {
      const csr = siteRequest(keyPem, host).toString('base64url');
      return { ...waiting(await this.#post(account, finalize, { csr })), reached: 'finalized' };
    }
    const authorization = await this.#post(account, asList(authorizations)[0]);
    const wanted = isWildcard(host) ? 'dns-01' : 'http-01';
    const challenge = asList(jsonOf(authorization)['challenges'])
      .map(objectOf)
      .find(({ type }) => type === wanted);
    const problem = challenge?.['error'] ?? error;
    if (status !== 'pending' || challenge?.['status'] === 'invalid')
      throw new AcmeRefusal(problem ?? { detail: 'the order has expired' });
    if (jsonOf(authorization)['status'] === 'valid') return {};
    if (challenge === undefined) throw new AcmeRefusal({ detail: `no ${wanted.toUpperCase()} challenge is offered` });
    if (wanted === 'dns-01') {
      const dnsValue = computeDnsValue(String(challenge['token']), thumbprintOf(this.#options.keyPem));
      if (dnsValue !== dns?.value) return { dnsValue };
    }
    // step-ca leaves a failed challenge pending, and tries again only when it is asked to.
    const isDue = challenge['status'] === 'pending' && (!isChallenged || isRecord(challenge['error']));
    return isDue ? this.#challenge(account, challenge['url']) : waiting(authorization, problem);
  }

  async #challenge(account: string, url: unknown): Promise<Progress> {
    try {
      const answer = await this.#post(account, url, {});
      return { ...waiting(answer, jsonOf(answer)['error']), reached: 'challenged' };
    } catch (error) {
      // An earlier leader has started the challenge.
      if (error instanceof AcmeRefusal && error.status === 409) return { reached: 'challenged' };
      throw error;
    }
  }

  /** Asks the CA when to renew the certificate. Undefined: the CA suggests no window. */
  async renewalWindow(chainPem: string): Promise<RenewalWindow | undefined> {
    const { renewalInfo } = await this.#directory();
    const id = renewalId(chainPem);
    if (renewalInfo === undefined || id === undefined) return undefined;
    const answer = await this.#send({ method: 'GET', url: `${urlOf(renewalInfo).replace(/\/$/, '')}/${id}` });
    const window = objectOf(jsonOf(answer)['suggestedWindow']);
    const [start, end] = [Date.parse(String(window['start'])), Date.parse(String(window['end']))];
    return start < end ? { start, end, retryAfter: answer.header('retry-after') } : undefined;
  }

  async #directory(): Promise<Json> {
    const { directory: url } = this.#options;
    this.#resources ??= jsonOf(await this.#send({ method: 'GET', url }));
    if (this.#resources['newNonce'] === undefined)
      throw new Error(`${url} is no ACME directory: check --acme-directory`);
    return this.#resources;
  }

  /** Sends a signed request. A request without a payload only reads. */
  async #post(account: string | undefined, target: unknown, payload?: Json): Promise<WebAnswer> {
    const { keyPem: key } = this.#options;
    const url = urlOf(target);
    const signer = account === undefined ? { jwk: jwkOf(key) } : { kid: account };
    for (let attempt = 1; ; attempt++) {
      if (this.#nonce === undefined)
        await this.#send({ method: 'HEAD', url: urlOf((await this.#directory())['newNonce']) });
      const signed = jws({ alg: 'ES256', nonce: this.#nonce, url, ...signer }, payload, (data) =>
        sign('sha256', data, { key, dsaEncoding: 'ieee-p1363' }),
      );
      try {
        return await this.#send({
          method: 'POST',
          url,
          headers: { 'Content-Type': 'application/jose+json' },
          body: JSON.stringify(signed),
        });
      } catch (error) {
        if (!(error instanceof AcmeRefusal) || error.type !== 'badNonce' || attempt === nonceAttemptsMax) throw error;
      }
    }
  }

  async #send(request: WebRequest): Promise<WebAnswer> {
    const answer = await this.#options.send(request);
    this.#nonce = answer.header('replay-nonce');
    if (answer.status >= 300) throw new AcmeRefusal(jsonOf(answer), answer);
    return answer;
  }
}

function waiting(answer: WebAnswer, problem?: unknown): Progress {
  const reason = isRecord(problem) ? new AcmeRefusal(problem, answer).message : undefined;
  return { retryAfter: answer.header('retry-after'), reason };
}

/** Returns the thumbprint of an account's key (RFC 7638), which answers to challenges include. */
export function thumbprintOf(keyPem: string): string {
  return createHash('sha256')
    .update(JSON.stringify(jwkOf(keyPem)))
    .digest('base64url');
}

/** Returns the TXT record that answers a DNS-01 challenge (RFC 8555 §8.4). */
function computeDnsValue(token: string, thumbprint: string): string {
  return createHash('sha256').update(`${token}.${thumbprint}`).digest('base64url');
}

/** Returns the public key as a JWK. The thumbprint depends on the order of the fields. */
function jwkOf(keyPem: string): Json {
  const { crv, kty, x, y } = createPublicKey(keyPem).export({ format: 'jwk' });
  return { crv, kty, x, y };
}

function jws(header: Json, content: Json | undefined, signer: (data: Buffer) => Buffer): Json {
  const [head, payload] = [header, content].map((part) =>
    part === undefined ? '' : Buffer.from(JSON.stringify(part)).toString('base64url'),
  );
  return { protected: head, payload, signature: signer(Buffer.from(`${head}.${payload}`)).toString('base64url') };
}

function contactOf(email: string): string[] {
  return email === '' ? [] : [`mailto:${email}`];
}

function urlOf(value: unknown): string {
  if (typeof value === 'string' && /^https:\/\/\S{1,2000}$/.test(value)) return value;
  throw new Error('an answer of the CA lacks an https:// URL');
}

function objectOf(value: unknown): Json {
  return isRecord(value) ? value : {};
}

function jsonOf({ body }: WebAnswer): Json {
  try {
    return objectOf(JSON.parse(body));
  } catch {
    return {};
  }
}
