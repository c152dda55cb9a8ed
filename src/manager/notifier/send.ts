/** Sends one request to a receiver. No result contains any part of the receiver's URL. */

import { abortable } from '../../lib/abortable.ts';
import type { Clock } from '../../lib/clock.ts';
import type { Internet, WebRequest } from '../internet.ts';

/**
 * How long a receiver has to answer. This is less than a call between managers may take, so that
 * `notify test` gets the reason of a failure.
 */
const answerMs = 8_000;

export interface Failure {
  readonly reason: string;
  /** How long the receiver has asked to be left alone. */
  readonly retryAfterMs: number;
}

/**
 * Posts `text`, or sends a ping if there is no text. Undefined: the receiver has accepted the
 * request.
 */
export async function send(internet: Internet, clock: Clock, url: string, text?: string): Promise<Failure | undefined> {
  const request: WebRequest =
    text === undefined
      ? { method: 'GET', url }
      : { method: 'POST', url, headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ text }) };
  const limit = new AbortController();
  const cancel = clock.timer(answerMs, () => limit.abort());
  try {
    const { status, body, header } = await abortable(internet.send(request, limit.signal), limit.signal);
    // healthchecks.io sends this body, with status 200, for a check that it does not know.
    if (text === undefined && body.trim() === 'OK (not found)')
      return { reason: 'the monitor knows no check with this URL', retryAfterMs: 0 };
    if (status >= 200 && status < 300) return undefined;
    // The reason leaves out the body of the refusal, which may quote the URL.
    return {
      reason: `the receiver answered with status ${status}`,
      retryAfterMs: 1000 * Number(header('retry-after')) || 0,
    };
  } catch (error) {
    const reason = limit.signal.aborted
      ? `the receiver gave no answer in ${answerMs / 1000} s`
      : `the connection failed${formatCode(error)}`;
    return { reason, retryAfterMs: 0 };
  } finally {
    cancel();
  }
}

/**
 * Formats the error's code, such as ` (ECONNREFUSED)`. The error's message is left out, because it
 * would name the host.
 */
function formatCode(error: unknown): string {
  if (!(error instanceof Error)) return '';
  return 'code' in error && typeof error.code === 'string' ? ` (${error.code})` : formatCode(error.cause);
}
