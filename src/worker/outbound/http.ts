/** Answers of HTTP servers: bodies as streams with an idle time, redirects, errors in words. */
import type { IncomingMessage } from 'node:http';
import { readUpTo } from '../../lib/chunks.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { printable } from '../../lib/text.ts';

export interface HttpResponse {
  readonly url: URL;
  readonly status: number;
  header(name: string): string | undefined;
  /**
   * Yields the body, and fails when nothing arrives for a while. Read the body, or `discard` it.
   */
  stream(): AsyncIterable<Buffer>;
  text(bytesMax: number): Promise<Buffer>;
  discard(): void;
}

const redirectsMax = 10;
const idleTimeoutMs = 30_000;

/** The redirects that a POST follows, since the others would drop the body. */
export const redirectsWithBody = [307, 308];

/**
 * Follows redirects, and returns the last answer. Calls `ask` for each URL on the way, so `ask`
 * decides what each host may be told.
 */
export async function followRedirects(
  first: URL,
  ask: (url: URL) => Promise<HttpResponse>,
  statuses: readonly number[] = [301, 302, 303, ...redirectsWithBody],
): Promise<HttpResponse> {
  let url = first;
  for (let hop = 0; hop <= redirectsMax; hop++) {
    const response = await ask(url);
    const location = response.header('location');
    if (!statuses.includes(response.status) || location === undefined || !URL.canParse(location, url.href))
      return response;
    response.discard();
    url = new URL(location, url);
    if (isSameHost(first, url)) Object.assign(url, { username: first.username, password: first.password });
  }
  throw new ClusterError('failed_precondition', `${first.host}: too many redirects`);
}

/** Whether credentials for `home` may go to `url`: the same host, and no less encrypted. */
export function isSameHost(home: URL, url: URL): boolean {
  return url.host === home.host && (url.protocol === home.protocol || url.protocol === 'https:');
}

export function connectionError(url: URL, error: unknown): ClusterError {
  if (error instanceof ClusterError) return error;
  const cause = error instanceof Error ? error : new Error(String(error));
  return new ClusterError('unavailable', `${url.origin}: ${connectionText(cause)}`, { cause });
}

export const plainHttpText = 'http: server gave HTTP response to HTTPS client';

/** OpenSSL's words for an answer that is no TLS. */
const notTls = /wrong[ _]version[ _]number|packet length too long/i;

/** Whether the request has failed because the server speaks plain HTTP. */
export function isPlainHttpError(error: unknown): boolean {
  return error instanceof Error && (notTls.test(error.message) || isPlainHttpError(error.cause));
}

/**
 * Returns a one-line message for a failed connection. Replaces OpenSSL's obscure error for a plain
 * HTTP server with Docker's.
 */
export function connectionText(error: NodeJS.ErrnoException): string {
  const [line = ''] = messageOf(error).split('\n');
  if (notTls.test(line)) return plainHttpText;
  const alert = /(?:ssl|tls)[\w/]* alert [a-z ]+/.exec(line)?.[0];
  if (alert !== undefined && /certificate|unknown ca/.test(alert))
    return `${alert}: the server wants a client certificate that it trusts`;
  // Node.js advises a flag of its own, which has no effect here.
  return printable(alert ?? line.replace(/; if the root CA .*/, '')) || error.code || 'connection failed';
}

export function responseOf(clock: Clock, message: IncomingMessage, url: URL): HttpResponse {
  return {
    url,
    status: message.statusCode ?? 0,
    header(name) {
      const value = message.headers[name.toLowerCase()];
      return Array.isArray(value) ? value.join(', ') : value;
    },
    stream: () => read(clock, message, url),
    async text(bytesMax) {
      const body = await readUpTo(read(clock, message, url), bytesMax);
      if (body === undefined) throw new ClusterError('exhausted', `${url.host}: answer is too large`);
      return body;
    },
    // A complete answer leaves its connection to the next request.
    discard: () => void (message.complete ? message.resume() : message.destroy()),
  };
}

async function* read(clock: Clock, message: IncomingMessage, url: URL): AsyncIterable<Buffer> {
  let cancel: Cancel = () => {};
  const arm = () => {
    cancel();
    cancel = clock.timer(idleTimeoutMs, () => {
      message.destroy(new ClusterError('unavailable', `${url.host}: timeout: the transfer stalled`));
    });
  };
  try {
    arm();
    for await (const part of message) {
      cancel();
      yield part as Buffer;
      arm();
    }
  } catch (error) {
    const isCut = (error as NodeJS.ErrnoException).code === 'ECONNRESET';
    throw connectionError(url, isCut ? new Error('the transfer broke off', { cause: error }) : error);
  } finally {
    cancel();
  }
}
