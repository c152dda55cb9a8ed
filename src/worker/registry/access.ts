/**
 * One request to a registry, with its redirects and its Basic or Bearer authentication. Credentials
 * go to the registry and to the token server that it names. A host that it redirects to is asked
 * anonymously, and gets tokens of its own.
 */
import { BoundedCache } from '../../lib/bounded-cache.ts';
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { followRedirects, type HttpResponse, isSameHost } from '../outbound/http.ts';
import type { HttpTrust, Outbound } from '../outbound/outbound.ts';
import {
  basicHeader,
  credentialsKey,
  parseChallenges,
  parseToken,
  type RegistryAuth,
  refreshForm,
  tokenUrl,
} from './auth.ts';
import type { Endpoint } from './endpoints.ts';
import { type Refusal, refusalOf } from './refusal.ts';

export interface Ask {
  readonly method: 'GET' | 'HEAD';
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly auth: RegistryAuth | undefined;
  readonly signal: AbortSignal | undefined;
}

/** A request to one host, with only what that host may see. */
interface Hop extends Ask {
  readonly url: URL;
  readonly scope: string;
  readonly trust: HttpTrust;
}

interface Grant {
  readonly header: string;
  readonly until: number;
}

const grantsMax = 256;
const tokenBytesMax = 64 * 1024;
const basicLifetimeMs = 3600_000;

class TokenRefused extends Error {
  readonly refusal: Refusal;

  constructor(refusal: Refusal) {
    super(refusal.reason);
    this.refusal = refusal;
  }
}

export class Access {
  readonly #clock: Clock;
  readonly #outbound: Outbound;
  /** `Authorization` headers that have worked. */
  readonly #grants = new BoundedCache<string, Grant>(grantsMax);

  constructor(clock: Clock, outbound: Outbound) {
    this.#clock = clock;
    this.#outbound = outbound;
  }

  /**
   * Sends a request, and returns the last host's answer, or a token server's refusal. An empty
   * `scope` is for a login.
   */
  async ask({ base, trust }: Endpoint, ask: Ask, scope: string): Promise<HttpResponse | Refusal> {
    try {
      return await followRedirects(new URL(`v2/${ask.path}`, base), (url) => {
        const isOwn = isSameHost(base, url);
        const auth = isOwn ? ask.auth : undefined;
        return this.#askHost({ ...ask, url, scope, auth, trust: { ...trust, showsCertificate: isOwn } });
      });
    } catch (error) {
      if (error instanceof TokenRefused) return error.refusal;
      throw error;
    }
  }

  async #askHost(hop: Hop): Promise<HttpResponse> {
    const key = `${hop.url.origin} ${hop.scope} ${credentialsKey(hop.auth)}`;
    // A login has to prove the password, not an earlier token.
    const known = hop.scope === '' ? undefined : this.#grants.get(key);
    const cached = known !== undefined && known.until > this.#clock.monotonic() ? known.header : undefined;
    const given = hop.auth?.registryToken;
    let header = given === undefined ? cached : `Bearer ${given}`;
    let response = await this.#send(hop, header);
    if (cached !== undefined && [400, 401, 403].includes(response.status)) {
      this.#grants.delete(key);
      // Some registries refuse an expired token without a challenge.
      if (response.header('www-authenticate') === undefined) {
        response.discard();
        header = undefined;
        response = await this.#send(hop, header);
      }
    }
    const renew = response.status === 401 ? this.#answerTo(response, hop) : undefined;
    if (renew !== undefined) {
      response.discard();
      const grant = await renew();
      header = grant.header;
      response = await this.#send(hop, header);
      if (response.status < 400 && given === undefined) this.#grants.set(key, grant);
    }
    if (hop.method !== 'HEAD' || response.status < 400) return response;
    // An answer to HEAD has no text with the reason, and some registries do not know the method.
    response.discard();
    return this.#send({ ...hop, method: 'GET' }, header);
  }

  #send({ method, url, headers, trust, signal }: Hop, header: string | undefined): Promise<HttpResponse> {
    const all = { ...headers, ...defined({ Authorization: header }) };
    return this.#outbound.send({ method, url, headers: all, trust, signal });
  }

  /**
   * Returns a function that gets the credentials for the response's challenge, or undefined if the
   * challenge cannot be met.
   */
  #answerTo(response: HttpResponse, hop: Hop): (() => Promise<Grant>) | undefined {
    const challenges = parseChallenges(response.header('www-authenticate') ?? '');
    const bearer = challenges.find(({ scheme }) => scheme === 'bearer');
    const url = bearer === undefined ? undefined : tokenUrl(bearer, hop.scope, hop.auth?.username);
    if (url !== undefined) return () => this.#fetchToken(url, hop);
    const header = basicHeader(hop.auth ?? {});
    if (header === undefined || !challenges.some(({ scheme }) => scheme === 'basic')) return undefined;
    return async () => ({ header, until: this.#clock.monotonic() + basicLifetimeMs });
  }

  async #fetchToken(realm: URL, { auth = {}, trust, signal }: Hop): Promise<Grant> {
    const get = (url: URL) => {
      const isOwn = isSameHost(realm, url);
      const headers = defined({ Authorization: isOwn ? basicHeader(auth) : undefined });
      const shown = isOwn ? trust : { ...trust, showsCertificate: false };
      return this.#outbound.send({ method: 'GET', url, headers, trust: shown, signal });
    };
    const response = auth.identityToken
      ? await this.#outbound.send({ method: 'POST', ...refreshForm(realm, auth.identityToken), trust, signal })
      : await followRedirects(realm, get);
    if (response.status !== 200)
      throw new TokenRefused({ ...(await refusalOf(response, this.#clock.now(), realm)), isTokenServer: true });
    const token = parseToken((await response.text(tokenBytesMax)).toString('utf8'));
    if (token === undefined)
      throw new TokenRefused({
        url: response.url,
        status: 200,
        reason: 'no token',
        retryAfterMs: 0,
        isTokenServer: true,
      });
    // Expire the token 10% early, so that it is still valid on arrival.
    return { header: `Bearer ${token.value}`, until: this.#clock.monotonic() + token.lifetimeMs * 0.9 };
  }
}
