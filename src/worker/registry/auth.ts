/**
 * Registry authentication: reading challenges and making Authorization headers. Pure; the token
 * request is in `access.ts`.
 */
import type { RegistryCredentials } from '../../model/services/registry-auth.ts';
import { sha256 } from './manifest.ts';

export type RegistryAuth = RegistryCredentials;

export interface Challenge {
  /** Lower case: `basic`, `bearer`. */
  readonly scheme: string;
  readonly parameters: Readonly<Record<string, string>>;
}

/**
 * Reads `WWW-Authenticate`, which may contain several challenges: `Bearer realm="…",service="…",
 * Basic realm="…"`.
 */
export function parseChallenges(header: string): readonly Challenge[] {
  const challenges: { scheme: string; parameters: Record<string, string> }[] = [];
  const token = /[\s,]*([!#$%&'*+.^_`|~0-9A-Za-z-]+)(\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]+)|(?=,|$)))?/y;
  const base64Word = / +[\w.~+/-]+=*\s*(?=,|$)/y;
  for (;;) {
    const match = token.exec(header);
    if (match === null || match[1] === undefined) return challenges;
    if (match[2] === undefined) {
      challenges.push({ scheme: match[1].toLowerCase(), parameters: {} });
      // Skip the word that some schemes have in place of parameters, as in `Negotiate YWI=`.
      base64Word.lastIndex = token.lastIndex;
      if (base64Word.test(header)) token.lastIndex = base64Word.lastIndex;
    } else {
      const value = match[3] === undefined ? (match[4] ?? '') : match[3].replace(/\\(.)/g, '$1');
      const last = challenges.at(-1);
      if (last !== undefined) last.parameters[match[1].toLowerCase()] = value;
    }
  }
}

/**
 * Returns a key that is equal only for equal credentials. A user name is not enough: all of ECR's
 * users are `AWS`.
 */
export function credentialsKey(auth: RegistryAuth | undefined): string {
  return sha256(JSON.stringify([auth?.username, auth?.password, auth?.identityToken, auth?.registryToken]));
}

export function basicHeader(auth: RegistryAuth): string | undefined {
  if (auth.username === undefined || auth.username === '') return undefined;
  return `Basic ${Buffer.from(`${auth.username}:${auth.password ?? ''}`).toString('base64')}`;
}

/** Builds the URL of a token request. `scope` is used when the challenge names none. */
export function tokenUrl(challenge: Challenge, scope: string, username: string | undefined): URL | undefined {
  const realm = challenge.parameters['realm'];
  if (realm === undefined || !URL.canParse(realm)) return undefined;
  const url = new URL(realm);
  const service = challenge.parameters['service'];
  if (service !== undefined) url.searchParams.set('service', service);
  const scopes = (challenge.parameters['scope'] ?? scope).split(' ').filter((part) => part !== '');
  for (const part of scopes) url.searchParams.append('scope', part);
  if (username !== undefined && username !== '') url.searchParams.set('account', username);
  return url;
}

/** Turns a token request into OAuth's form, which trades an identity token for an access token. */
export function refreshForm(url: URL, token: string): { url: URL; headers: Record<string, string>; body: string } {
  const form = new URLSearchParams({ grant_type: 'refresh_token', refresh_token: token, client_id: 'tscluster' });
  for (const name of ['service', 'scope']) {
    const values = url.searchParams.getAll(name);
    if (values.length > 0) form.set(name, values.join(' '));
  }
  const target = new URL(url);
  target.search = '';
  return { url: target, headers: { 'Content-Type': 'application/x-www-form-urlencoded' }, body: form.toString() };
}

export interface Token {
  readonly value: string;
  readonly lifetimeMs: number;
}

const defaultLifetimeSeconds = 60;

/** Reads a token server's answer; undefined when it has no token that a header can carry. */
export function parseToken(body: string): Token | undefined {
  let answer: unknown;
  try {
    answer = JSON.parse(body);
  } catch {
    return undefined;
  }
  if (typeof answer !== 'object' || answer === null) return undefined;
  const fields = answer as Record<string, unknown>;
  const value = fields['token'] || fields['access_token'];
  if (typeof value !== 'string' || !/^[\t -~\x80-\xff]+$/.test(value)) return undefined;
  const seconds = fields['expires_in'];
  const givenMs = typeof seconds === 'number' ? seconds * 1000 : 0;
  return { value, lifetimeMs: givenMs > 0 && Number.isFinite(givenMs) ? givenMs : defaultLifetimeSeconds * 1000 };
}
