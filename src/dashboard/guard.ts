/**
 * Decides who may use the dashboard. Other users of this machine and every web site can reach a
 * port on 127.0.0.1, and the dashboard has all rights of its user: design/dashboard.md.
 */
import { timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Clock } from '../lib/clock.ts';
import type { Random } from '../lib/random.ts';

export const linkLifetimeMs = 60_000;

/** Ends a request with this HTTP status. */
export class Refusal extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export function newSecret(random: Random): string {
  return Buffer.from(random.bytes(24)).toString('hex');
}

/** Throws a Refusal unless the request comes from the dashboard's own page or the address bar. */
export function checkOrigin({ headers, method, socket }: IncomingMessage): void {
  const { host = '', origin, upgrade, 'sec-fetch-site': site = 'none' } = headers;
  // A foreign name that resolves to 127.0.0.1 would be its own origin (DNS rebinding).
  if (![`127.0.0.1:${socket.localPort}`, `localhost:${socket.localPort}`].includes(host)) {
    throw new Refusal(421, `The dashboard answers only at 127.0.0.1:${socket.localPort}`);
  }
  const needsOrigin = method !== 'GET' || upgrade !== undefined;
  if ((site !== 'none' && site !== 'same-origin') || (needsOrigin && origin !== `http://${host}`)) {
    throw new Refusal(403, 'The dashboard answers only its own page. Paste the link into the address bar.');
  }
}

/** Trades the secret of a link for the token that all further requests carry. */
export class Logins {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #token: string;
  #link: { readonly secret: string; readonly expiresAt: number } | undefined;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
    this.#token = newSecret(random);
  }

  /** Returns the secret of a new link. The previous link stops working. */
  invite(): string {
    this.#link = { secret: newSecret(this.#random), expiresAt: this.#clock.now() + linkLifetimeMs };
    return this.#link.secret;
  }

  logIn(secret: string): string {
    const link = this.#link;
    if (link === undefined || this.#clock.now() > link.expiresAt || !isEqual(secret, link.secret)) {
      throw new Refusal(401, 'This link was used or has expired');
    }
    this.#link = undefined;
    return this.#token;
  }

  check(token: string): void {
    if (!isEqual(token, this.#token)) throw new Refusal(401, 'Not signed in. Run: tscluster dashboard');
  }
}

function isEqual(given: string, secret: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(secret)];
  return a.length === b.length && timingSafeEqual(a, b);
}
