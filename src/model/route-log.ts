/** The recent requests that a proxy keeps in memory. They have no query and no header. */
import { invalid } from '../lib/errors.ts';
import { quote } from '../lib/text.ts';

/** In one answer of a proxy. */
export const loggedRequestsMax = 1_000;
export const loggedPathCharsMax = 256;

export interface LoggedRequest {
  /** When it began, in ms since the epoch. */
  readonly at: number;
  readonly durationMs: number;
  readonly status: number;
  readonly client: string;
  readonly host: string;
  readonly method: string;
  readonly path: string;
  readonly taskId?: string;
  /** Why the proxy answered in place of the task, or the answer is not whole. */
  readonly reason?: string;
}

export interface RouteLogQuery {
  /** As in a route. */
  readonly host?: string;
  /** `502` or `5xx`. */
  readonly status?: string;
  /** The cursor of an earlier answer to the same query. */
  readonly after?: string;
}

export interface RouteLog {
  /** In the order of their ends. */
  readonly requests: readonly LoggedRequest[];
  readonly cursor: string;
  /** Some requests since `after` are missing. */
  readonly hasGap: boolean;
}

/** Errors: `invalid`. */
export function statusPattern(text: string): string {
  if (/^[1-5](\d\d|xx)$/i.test(text)) return text.toLowerCase();
  throw invalid(`${quote(text)} is not a status: use a number such as 502, or a class such as 5xx`);
}

export function matchesQuery(request: LoggedRequest, { host, status = '' }: RouteLogQuery): boolean {
  const isOfHost = [undefined, request.host, request.host.replace(/^[^.]+/, '*')].includes(host);
  return isOfHost && String(request.status).startsWith(status.replace('xx', ''));
}
