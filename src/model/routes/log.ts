/** The log of requests that a proxy keeps. It records no query string, cookie or password. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';

/** The most requests in one answer of a proxy. */
export const loggedRequestsMax = 1_000;
export const loggedPathCharsMax = 256;
export const loggedHeaderCharsMax = 200;

export interface LoggedRequest {
  /** When the request began, in ms since the epoch. */
  readonly at: number;
  readonly durationMs: number;
  readonly status: number;
  readonly client: string;
  readonly host: string;
  readonly method: string;
  readonly path: string;
  /**
   * The service whose route got the request. Absent: no route got it, or a proxy of 0.9.0 or
   * earlier has logged it.
   */
  readonly serviceId?: string;
  readonly taskId?: string;
  /** Why the proxy answered in place of the task, or why the answer is incomplete. */
  readonly reason?: string;
  /** The size of the answer with its headers, before the proxy compresses it. Not from 0.9.0. */
  readonly bytes?: number;
  /** How long the task took to begin its answer. Absent: no task has answered. */
  readonly taskMs?: number;
  /** The user whom the route's `auth` has let in. */
  readonly user?: string;
  readonly userAgent?: string;
  /** Without its query. */
  readonly referrer?: string;
  /** The `X-Request-Id` that the task got. */
  readonly requestId?: string;
}

export interface RouteLogQuery {
  /** The host, written as in a route. */
  readonly host?: string;
  /** Only requests that a route of one of these services got. */
  readonly serviceIds?: readonly string[];
  /** `502` or `5xx`. */
  readonly status?: string;
  /** Only requests that began at or after this time, in ms since the epoch. */
  readonly since?: number;
  /** Only requests that began before this time. */
  readonly until?: number;
  readonly slowerThanMs?: number;
  /** The cursor of an earlier answer to the same query. */
  readonly after?: string;
}

export interface RouteLog {
  /** Ordered by their start. */
  readonly requests: readonly LoggedRequest[];
  readonly cursor: string;
  /** Some requests since `after` are missing. */
  readonly hasGap: boolean;
  /** Without `after`: the proxy may lack requests from before this time. */
  readonly wholeSince?: number;
  /** Too many requests match. Those that are left out began before this time. */
  readonly cutAt?: number;
  /** The proxy could not read all of its files in time. */
  readonly isUnfinished?: true;
}

/** Parses a filter for HTTP statuses, such as `502` or `5xx`. Errors: `invalid`. */
export function statusPattern(text: string): string {
  if (/^[1-5](\d\d|xx)$/i.test(text)) return text.toLowerCase();
  throw invalid(`${quote(text)} is not a status: use a number such as 502, or a class such as 5xx`);
}

/** Tells whether the query searches by time or duration, which may read many files. */
export function isSearch({
  since,
  until,
  slowerThanMs,
}: Partial<Record<'since' | 'until' | 'slowerThanMs', unknown>>): boolean {
  return (since ?? until ?? slowerThanMs) !== undefined;
}

/** Says how long a proxy may read its files. */
export function getReadLimitMs(query: RouteLogQuery): number {
  return isSearch(query) ? 20_000 : 1_500;
}

/** Tells whether the query admits the requests to this service. */
export function admitsService({ serviceIds }: RouteLogQuery, serviceId: string | undefined): boolean {
  return serviceIds === undefined || (serviceId !== undefined && serviceIds.includes(serviceId));
}

export function matchesQuery(request: LoggedRequest, query: RouteLogQuery): boolean {
  const { host, status = '', since = 0, until = Infinity, slowerThanMs = -1 } = query;
  if (request.at < since || request.at >= until || request.durationMs <= slowerThanMs) return false;
  if (!admitsService(query, request.serviceId)) return false;
  // A WebSocket lasts for as long as it is open, which does not make it slow.
  if (slowerThanMs >= 0 && request.status === 101 && status === '') return false;
  const isOfHost = [undefined, request.host, request.host.replace(/^[^.]+/, '*')].includes(host);
  return isOfHost && String(request.status).startsWith(status.replace('xx', ''));
}
