/** An ACME server on a virtual clock, and the hosts that it validates. It checks no signature. */
import { createHash, createPrivateKey, X509Certificate } from 'node:crypto';
import type { Clock } from '../../../lib/clock.ts';
import { type DnsChallenge, isWildcard } from '../../../model/routes/wildcard.ts';
import { requestKey } from '../../../pki/certificate.ts';
import { asn1, extension, pem, sequence } from '../../../pki/der.ts';
import { holderOf, issue } from '../../../pki/issue.ts';
import { createAuthority } from '../../../pki/root.ts';
import { renewalId } from '../../../pki/site.ts';
import type { Internet, WebAnswer, WebRequest } from '../../internet.ts';

export const fakeDirectory = 'https://ca.test/directory';

interface Order {
  readonly host: string;
  readonly at: number;
  readonly replaces: string | undefined;
  status: 'pending' | 'ready' | 'valid' | 'invalid';
  chainPem?: string;
  resultAt?: number;
  signedAt?: number;
  error?: { readonly detail: string } | undefined;
}

export function answer(status: number, body: unknown, headers: Record<string, string> = {}): WebAnswer {
  const all: Record<string, string> = { 'replay-nonce': 'nonce', ...headers };
  return { status, body: typeof body === 'string' ? body : JSON.stringify(body), header: (name) => all[name] };
}

export class FakeCa implements Internet {
  readonly orders: Order[] = [];
  readonly requests: (WebRequest & { readonly at: number })[] = [];
  /** Hosts that lead to another server. */
  readonly elsewhere = new Set<string>();
  /** Returns what the proxies have for a wildcard. Undefined: they do not answer on port 53. */
  dnsChallenge: (host: string) => DnsChallenge | undefined = () => undefined;
  /** Returns an order's renewal window. Absent: the CA offers no renewal information. */
  window: ((order: Order) => { start: number; end: number }) | undefined;
  /** Lets a test answer a request in place of the CA, or throw. */
  intercept: (request: WebRequest) => WebAnswer | undefined = () => undefined;
  skewMs = 0;
  /**
   * Which real CA this fake imitates. Boulder, of Let's Encrypt, shows a challenge as pending until
   * its result, and refuses a second start. step-ca validates during each start, and leaves a
   * failed challenge pending.
   */
  habits: 'boulder' | 'step-ca' = 'boulder';
  validationMs = 2_500;
  /** For how long a new order or certificate is not found. */
  lagMs = 500;
  readonly #clock: Clock;
  readonly #proxyThumbprint: (host: string) => string | undefined;
  readonly #root = createAuthority(0);
  #thumbprint = '';

  constructor(clock: Clock, proxyThumbprint: (host: string) => string | undefined) {
    this.#clock = clock;
    this.#proxyThumbprint = proxyThumbprint;
  }

  issuedFor(host: string): readonly Order[] {
    return this.orders.filter((order) => order.host === host && order.status === 'valid');
  }

  async addresses(host: string): Promise<readonly string[]> {
    return this.elsewhere.has(host) ? ['2001:db8::7', '192.0.2.7'] : ['192.0.2.1'];
  }

  async texts(name: string): Promise<readonly string[]> {
    const host = name.replace(/^.*_acme-challenge/, '*');
    if (this.elsewhere.has(host)) return [];
    const challenge = this.dnsChallenge(host);
    if (challenge === undefined) throw new Error('ESERVFAIL');
    return [this.#proxyThumbprint(host), challenge.value].filter((text) => text !== undefined);
  }

  async send(request: WebRequest): Promise<WebAnswer> {
    this.requests.push({ ...request, at: this.#clock.now() });
    return this.intercept(request) ?? this.#answer(request);
  }

  #answer({ url, body = '{}' }: WebRequest): WebAnswer {
    const { protocol, host, origin, pathname } = new URL(url);
    const [, kind, id = '', token] = pathname.split('/');
    if (protocol === 'http:')
      return this.elsewhere.has(host)
        ? answer(404, '', { server: 'nginx' })
        : answer(200, `${token}.${this.#proxyThumbprint(host)}`);
    const part = (name: string) =>
      JSON.parse(Buffer.from(JSON.parse(body)[name] ?? '', 'base64url').toString() || '{}');
    switch (kind) {
      case 'directory':
        return answer(200, {
          newNonce: `${origin}/nonce`,
          newAccount: `${origin}/register`,
          newOrder: `${origin}/new`,
          renewalInfo: this.window && `${origin}/window`,
          meta: { termsOfService: `${origin}/terms` },
        });
      case 'nonce':
      case 'account':
        return answer(200, {});
      case 'register':
        this.#thumbprint = createHash('sha256')
          .update(JSON.stringify(part('protected').jwk))
          .digest('base64url');
        return answer(201, {}, { location: `${origin}/account` });
      case 'new': {
        const { identifiers, replaces } = part('payload');
        if (replaces !== undefined && this.orders.some((one) => one.replaces === replaces))
          return answer(409, { type: 'alreadyReplaced' });
        this.orders.push({ host: identifiers[0].value, at: this.#clock.now(), replaces, status: 'pending' });
        return answer(201, {}, { location: `${origin}/order/${this.orders.length - 1}` });
      }
      case 'window': {
        const order = this.orders.find(({ chainPem }) => chainPem !== undefined && renewalId(chainPem) === id);
        const { start = 0, end = 0 } = (order && this.window?.(order)) ?? {};
        return answer(
          200,
          { suggestedWindow: { start: new Date(start), end: new Date(end) } },
          { 'retry-after': '43200' },
        );
      }
      default:
        return this.#step(kind, this.orders[Number(id)], (next) => `${origin}/${next}/${id}`, part('payload').csr);
    }
  }

  #step(kind: string | undefined, order: Order | undefined, urlOf: (kind: string) => string, csr: string): WebAnswer {
    if (order === undefined) return answer(404, { detail: 'no such order' });
    const now = this.#clock.now();
    if (now < (kind === 'chain' ? (order.signedAt ?? 0) : order.at) + this.lagMs)
      return answer(404, { type: 'malformed', detail: `no such ${kind}` });
    if (order.status === 'pending' && now >= (order.resultAt ?? Number.POSITIVE_INFINITY)) this.#validate(order);
    const { host, status, error } = order;
    if (kind === 'chain') return answer(200, order.chainPem);
    if (kind === 'challenge') return this.#challenge(order);
    if (kind === 'finalize') {
      if (status !== 'ready') return answer(403, { type: 'orderNotReady' });
      Object.assign(order, { status: 'valid', chainPem: this.#sign(host, csr), signedAt: now });
    }
    if (kind === 'authorization') {
      const type = isWildcard(host) ? 'dns-01' : 'http-01';
      return answer(200, { challenges: [{ type, token: `t${order.at}`, url: urlOf('challenge'), status, error }] });
    }
    return answer(200, {
      status: order.status,
      authorizations: [urlOf('authorization')],
      finalize: urlOf('finalize'),
      certificate: urlOf('chain'),
    });
  }

  #challenge(order: Order): WebAnswer {
    if (order.status !== 'pending') return answer(400, { type: 'malformed', detail: 'authorization must be pending' });
    if (order.resultAt !== undefined) return answer(409, { type: 'conflict', detail: 'it is being validated' });
    if (this.habits === 'step-ca') this.#validate(order);
    else order.resultAt = this.#clock.now() + this.validationMs;
    return answer(200, { error: order.error });
  }

  #validate(order: Order): void {
    const { host } = order;
    const value = createHash('sha256').update(`t${order.at}.${this.#thumbprint}`).digest('base64url');
    const isAnswered = isWildcard(host)
      ? this.dnsChallenge(host)?.value === value
      : this.#proxyThumbprint(host) === this.#thumbprint;
    const isValid = !this.elsewhere.has(host) && isAnswered;
    order.error = isValid ? undefined : { detail: `Invalid response from http://${host}: 404` };
    if (isValid) order.status = 'ready';
    else if (this.habits === 'boulder') order.status = 'invalid';
  }

  #sign(host: string, csr: string): string {
    const notBefore = this.#clock.now() + this.skewMs;
    return issue({
      issuer: holderOf(new X509Certificate(this.#root.certPem)),
      signer: createPrivateKey(this.#root.keyPem),
      subject: { name: sequence([]), keyId: undefined },
      publicKey: requestKey(pem('CERTIFICATE REQUEST', Buffer.from(csr, 'base64url'))),
      notBefore,
      notAfter: notBefore + 90 * 24 * 3600_000,
      extensions: [extension('2.5.29.17', true, sequence([asn1.create(asn1.Class.CONTEXT_SPECIFIC, 2, false, host)]))],
    });
  }
}
