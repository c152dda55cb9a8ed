/** What a registry or its token server says when it refuses, and the errors that follow from it. */
import { ClusterError } from '../../lib/errors.ts';
import { asList, isRecord } from '../../lib/record.ts';
import { printable } from '../../lib/text.ts';
import { familiarName, familiarRepository, type ImageReference } from '../../model/values/image-reference.ts';
import { type HttpResponse, isSameHost } from '../outbound/http.ts';
import { parseChallenges } from './auth.ts';

export interface Refusal {
  /** Who answered. Messages show only its host: the rest may be a signed link. */
  readonly url: URL;
  readonly status: number;
  /** The server's own words; may be empty. */
  readonly reason: string;
  /** How long the server asks to wait. 0: it has not said. */
  readonly retryAfterMs: number;
  readonly isTokenServer?: boolean;
  /** The answer is from a host that got no credentials. */
  readonly isRedirected?: boolean;
}

/**
 * The registry's pull limit is reached. The image may well exist, so this error must not read as
 * `No such image`.
 */
export class PullLimitError extends ClusterError {}

/** The registry itself has answered that the image is missing or denied. */
export class ImageRefusedError extends ClusterError {}

/** The cause of an error for a rate limit, a 408 or a 5xx. */
export class PassingRefusal extends Error {
  /** How long the server asks to wait. 0: it has not said. */
  readonly retryAfterMs: number;

  constructor({ status, retryAfterMs }: Refusal) {
    super(`status ${status}`);
    this.retryAfterMs = retryAfterMs;
  }
}

const bodyBytesMax = 64 * 1024;
const reasonCharsMax = 300;
/** The longest `Retry-After` that is obeyed. One wrong header must not lock a node out for days. */
const retryAfterMaxMs = 10 * 60_000;

/** Reads a refusal from a response, including its body. `asked` is where the request began. */
export async function refusalOf(response: HttpResponse, now: number, asked: URL): Promise<Refusal> {
  const { url, status } = response;
  const body = await response.text(bodyBytesMax).then(String, () => '');
  const [challenge] = parseChallenges(response.header('www-authenticate') ?? '');
  const words = reasonIn(body) || (challenge?.parameters['error_description'] ?? challenge?.parameters['error'] ?? '');
  const reason = printable(words.replace(/\s+/g, ' ').trim().slice(0, reasonCharsMax));
  return { url, status, reason, retryAfterMs: delayOf(response, now), isRedirected: !isSameHost(asked, url) };
}

/** Turns a refusal into the error of a pull, with Docker's message where Docker has one. */
export function pullError(reference: ImageReference, refusal: Refusal): ClusterError {
  const { status, reason, isTokenServer = false, isRedirected = false } = refusal;
  const name = familiarName(reference);
  if (isRateLimit(refusal)) {
    const advice = 'wait, or raise it with "docker login" and a deploy with --with-registry-auth';
    return new PullLimitError(
      'unavailable',
      `the registry's pull limit is reached (${advice}): ${answerText(refusal, ` for ${name}`)}`,
      { cause: new PassingRefusal(refusal), details: { code: 'pull_limit' } },
    );
  }
  // A refusal after a redirect is not the registry's own: the store there may only lag, or its link
  // may have expired.
  const Refused = isRedirected ? ClusterError : ImageRefusedError;
  if (status === 404 && !isTokenServer) {
    const detail = /^(manifest unknown|404 page not found|)$/i.test(reason) ? '' : `: ${reason}`;
    return new Refused('not_found', `No such image: ${name}${detail}`);
  }
  if (isDenial(refusal)) {
    const own = reason || (status === 401 ? 'unauthorized' : 'denied');
    const detail = isTokenServer || isRedirected ? answerText(refusal) : own;
    const text = `pull access denied for ${familiarRepository(reference)}, repository does not exist or may require authorization: ${detail}`;
    return new Refused('permission_denied', text);
  }
  const text = answerText(refusal, ` for ${name}`);
  if (!isPassing(refusal)) return new ClusterError('failed_precondition', text);
  return new ClusterError('unavailable', text, { cause: new PassingRefusal(refusal) });
}

export function loginError(base: URL, refusal: Refusal): ClusterError {
  const { status, reason } = refusal;
  const kind = isPassing(refusal) ? 'unavailable' : isDenial(refusal) ? 'unauthenticated' : 'failed_precondition';
  const detail = reason === '' ? '' : `: ${reason}`;
  return new ClusterError(kind, `login attempt to ${base.origin}/v2/ failed with status: ${status}${detail}`);
}

function isPassing(refusal: Refusal): boolean {
  return refusal.status === 408 || refusal.status >= 500 || isRateLimit(refusal);
}

/**
 * Whether the server limits our requests. Some say so with a 403 or 404, and only their words or
 * `Retry-After` show it. The words need a space, since a reason may quote the name `rate-limit`.
 */
function isRateLimit({ status, reason, retryAfterMs }: Refusal): boolean {
  if (![401, 403, 404].includes(status)) return status === 429;
  return retryAfterMs > 0 || /^toomanyrequests|too many requests|rate limit/i.test(reason);
}

/**
 * Whether the server has refused the credentials. OAuth refuses an expired identity token with 400.
 */
function isDenial({ status, isTokenServer }: Refusal): boolean {
  return status === 401 || status === 403 || (status === 400 && isTokenServer === true);
}

function answerText({ url, status, reason, retryAfterMs, isTokenServer, isRedirected }: Refusal, what = ''): string {
  const role = isTokenServer ? 'the token server ' : isRedirected ? 'after a redirect, ' : '';
  const wait = retryAfterMs === 0 ? '' : ` (next try in ${Math.ceil(retryAfterMs / 1000)} s)`;
  return `${role}${url.host} answered ${status}${what}${reason === '' ? '' : `: ${reason}`}${wait}`;
}

/**
 * Returns the delay that `Retry-After` asks for, in ms. The header has seconds or a date. The date
 * is by the server's clock, which may differ from ours.
 */
function delayOf(response: HttpResponse, now: number): number {
  const text = response.header('retry-after') ?? '';
  const serverNow = Date.parse(response.header('date') ?? '') || now;
  const delayMs = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - serverNow;
  return delayMs > 0 ? Math.min(delayMs, retryAfterMaxMs) : 0;
}

/**
 * Extracts the server's reason from the registry API's JSON, OAuth's JSON, a storage service's XML,
 * a page's title, or plain text.
 */
function reasonIn(body: string): string {
  let answer: unknown;
  try {
    answer = JSON.parse(body);
  } catch {
    if (!body.trimStart().startsWith('<')) return body;
    return /<(?:Message|title)>([^<]*)</i.exec(body)?.[1] ?? '';
  }
  const [first = answer] = asList(isRecord(answer) ? answer['errors'] : undefined);
  if (!isRecord(first)) return typeof first === 'string' ? first : '';
  const text = (...keys: string[]) => keys.map((key) => first[key]).find((value) => typeof value === 'string') ?? '';
  const code = text('code', 'error').toLowerCase();
  const message = text('message', 'error_description', 'details');
  const isRepeated = message.toLowerCase().startsWith(code.replaceAll('_', ' '));
  return [isRepeated ? '' : code, message].filter((part) => part !== '').join(': ');
}
