/** The names that HAProxy's configuration and the daemon share: maps, fields, pools and files. */
import { routesMax } from '../../../model/routes/route.ts';

export interface ProxySetup {
  /** A folder in memory that only root can enter. */
  readonly dir: string;
  readonly addresses: readonly string[];
  readonly ports: { readonly http: number; readonly https: number };
  readonly threads: number;
  /** How many files HAProxy may have open. */
  readonly files: number;
  /** A request ends after this much silence, however long it has lasted. */
  readonly silenceMs: number;
}

/**
 * HAProxy's maps, and what their rows hold:
 * - `trusted`: block → `proxy` if it speaks the PROXY protocol, else `headers`.
 * - `challenges`: host → thumbprint.
 * - `allowed`: `LIST/DIGITS/PREFIX`, for addresses of so many hex digits.
 * - `guarded`: the key of a route that matches in any case, in lower case → that key.
 * - `routes`: `HOST/PATH/` → `routeFields`, joined by `|`.
 * - `hashed`: backend → what its hashing backend hashes. A backend has a row only while its hashing
 *   backend gets its requests.
 * - `users`: the hash of a user's credentials, `/`, the hash of all of a route's → the user's name
 *   in base64.
 * - `pages`: the hash of an error page → that page in base64.
 */
export const mapNames = ['trusted', 'challenges', 'allowed', 'guarded', 'users', 'pages', 'routes', 'hashed'] as const;
export type MapName = (typeof mapNames)[number];

/**
 * The fields of a row in the map `routes`. `target` and `counted` tell the next daemon what the
 * backend stands for, and HAProxy logs the service in `target`. New fields go last, because the
 * process of an earlier release serves on if a hand-over fails.
 * - `moved`: how many segments of the path a redirect drops. Any other word drops path and query.
 * - `plain`: no option of the route can refuse, redirect or change a request.
 * - `dropsUser`: a route of the host has `auth`, so only the proxy may name a user.
 */
export const routeFields = [
  'backend',
  'scheme',
  'strip',
  'redirect',
  'password',
  'target',
  'counted',
  'prefix',
  'anyPath',
  'stripAuth',
  'allow',
  'compress',
  'headers',
  'precedence',
  'rate',
  'page',
  'moved',
  'plain',
  'dropsUser',
] as const;
export type RouteRow = Readonly<Record<(typeof routeFields)[number], string>>;
/** The value of a field that does not apply. */
export const unset = '-';
/** Stands in a row for the value of a header that is to be removed from answers. */
export const removed = '_';

/**
 * The fixed pool of backends, since HAProxy cannot add any at run time. It has more than there can
 * be routes, because a route that changes its target needs a spare one.
 */
export const backendNames = Array.from({ length: routesMax + 128 }, (_, at) => `b${at}`);
/**
 * Each backend has a hashing backend with this suffix, which chooses a task by hash instead of in
 * turn.
 */
export const hashingSuffix = 'h';
export const hashingNames = backendNames.map((name) => name + hashingSuffix);
/** A backend that gets no requests. While one of its servers is up, this proxy can serve. */
export const probeBackend = 'probe';
/** A backend that gets no requests. Its servers check the tasks, and all others track them. */
export const checksBackend = 'checks';
/** The fixed pool of those servers, since HAProxy cannot track one that was added at run time. */
export const checkNames = Array.from({ length: 1_024 }, (_, at) => `${checksBackend}/c${at}`);
/** The options of a server's health check, which only opens a connection. */
export const checkOptions = 'check inter 2s fastinter 1s downinter 1s fall 2 rise 1';
/** The table in which HAProxy counts WebSockets and event streams by server. */
export const streamsTable = 'streams';
/**
 * The ring buffers of HAProxy's log. Failures have their own, so that other requests do not push
 * them out.
 */
export const logRings = ['requests', 'failures'] as const;
export type LogRing = (typeof logRings)[number];
/** The size of each ring, which holds about 8,000 requests of browsers. */
export const logRingBytes = 3 * 1024 * 1024;

export function pathsIn(dir: string) {
  return {
    config: `${dir}/haproxy.cfg`,
    socket: `${dir}/haproxy.sock`,
    jail: `${dir}/empty`,
    certificates: `${dir}/certificates.list`,
    /** A map whose one row, `closing`, is `true` while the host shuts down. No plan changes it. */
    hostMap: `${dir}/host.map`,
    interimFilter: `${dir}/interim.lua`,
    map: (name: MapName) => `${dir}/${name}.map`,
  };
}
